//! Headers of the packets that rules [log](crate::Expressions::log) to a group. A group without a reader costs
//! nothing, and a slow reader delays no packet.
//!
//! Attribute numbers are those of `linux/netfilter/nfnetlink_log.h`.

use crate::batch::{Batch, write_message};
use crate::error::Error;
use crate::expr::Expressions;
use crate::family::Family;
use crate::message::{
    HEADER_BYTES, Message, NETFILTER_HEADER_BYTES, NLM_F_REQUEST, attribute, text,
};
use crate::socket::{Netfilter, message_type, responses_in};
use crate::subscription::{Delivery, Subscription};

const NFULNL_MSG_PACKET: u16 = 4 << 8;
const NFULNL_MSG_CONFIG: u16 = 4 << 8 | 1;
const NFULA_CFG_CMD: u16 = 1;
const NFULA_CFG_MODE: u16 = 2;
const NFULA_CFG_TIMEOUT: u16 = 4;
const NFULNL_CFG_CMD_BIND: u8 = 1;
const NFULNL_COPY_PACKET: u8 = 2;
const NFULA_PAYLOAD: u16 = 9;
const NFULA_PREFIX: u16 = 10;
/// The longest IPv4 header and a TCP header.
const COPIED_BYTES: u8 = 80;
/// Time for which the kernel gathers packets into one datagram.
const FLUSH_CENTISECONDS: u32 = 10;

pub struct LoggedPacket<'a> {
    pub prefix: String,
    /// Start of the IP packet.
    pub headers: &'a [u8],
}

/// The only reader of a group, until it is dropped.
pub struct PacketLog(Subscription);

impl PacketLog {
    pub fn open(group: u16) -> Result<Self, Error> {
        let (mut log, mut config) = (Self(Subscription::open()?), Message::new());
        config
            .raw(NFULA_CFG_CMD, &[NFULNL_CFG_CMD_BIND])
            .u32(NFULA_CFG_TIMEOUT, FLUSH_CENTISECONDS);
        config.raw(NFULA_CFG_MODE, &[0, 0, 0, COPIED_BYTES, NFULNL_COPY_PACKET, 0]);
        log.configure(group, &config)?;
        Ok(log)
    }

    fn configure(&mut self, group: u16, config: &Message) -> Result<(), Error> {
        let failed = |source| Error { action: format!("read nflog group {group}"), source };
        let (mut request, mut refusal) = (Vec::new(), None);
        write_message(
            &mut request,
            (NFULNL_MSG_CONFIG, NLM_F_REQUEST),
            0,
            (0, group),
            config.bytes(),
        );
        self.0.netfilter.socket.send(&request, 0).map_err(failed)?;
        self.0.drain(1, &mut |message| refusal = responses_in(message).next())?;
        refusal.map_or(Ok(()), |response| Err(failed(response.error())))
    }

    /// Reads about `limit` queued packets.
    pub fn packets(
        &mut self,
        limit: usize,
        read: &mut dyn FnMut(LoggedPacket),
    ) -> Result<Delivery, Error> {
        self.0.drain(limit, &mut |message| {
            let all = message.get(HEADER_BYTES + NETFILTER_HEADER_BYTES..).unwrap_or_default();
            if message_type(message) == NFULNL_MSG_PACKET
                && let Some(headers) = attribute(all, NFULA_PAYLOAD)
            {
                let prefix = attribute(all, NFULA_PREFIX).map(text).unwrap_or_default();
                read(LoggedPacket { prefix, headers });
            }
        })
    }
}

impl Netfilter {
    /// Fails if the kernel rejects rules that log to a group. Leaves nothing behind.
    pub fn check_packet_log(&mut self) -> Result<(), Error> {
        let mut batch = Batch::new(Family::Inet, "trireme-probe");
        batch.new_table();
        batch.chain("probe");
        batch.rule("probe", &Expressions::new().log(0, "probe"));
        batch.delete_table();
        self.commit(batch)
    }
}
