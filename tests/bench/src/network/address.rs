//! Time for an address to move, beside keepalived: three machines on a bridge, whose holder loses its link.
//!
//! A client sends a datagram to the address every millisecond. The time ends with the first response of another machine.

use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::namespace::{Namespace, ip};

const ADDRESS: &str = "192.0.2.100";
const PORT: u16 = 7;
const ROUNDS: u32 = 11;
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
enum Program {
    Announcer,
    /// With its `advert_int` in seconds.
    Keepalived(f64),
}

pub(super) async fn run() -> Result<()> {
    for (name, program, goal) in [
        ("address moves", Program::Announcer, "300 ms"),
        ("  keepalived", Program::Keepalived(1.0), "-"),
        ("  keepalived, advert_int 0.1", Program::Keepalived(0.1), "-"),
        ("  keepalived, advert_int 0.05 (our interval)", Program::Keepalived(0.05), "-"),
    ] {
        if matches!(program, Program::Keepalived(_))
            && !requirements::Requirement::Program("keepalived").is_met()
        {
            println!("{name}: not installed");
            continue;
        }
        let mut times = Namespace::new()?.enter(|| {
            let dir = tempfile::tempdir()?;
            ip("link add bridge0 address 02:00:00:00:00:09 up type bridge\naddress add 192.0.2.9/24 dev bridge0")?;
            let machines = (1..=3).map(|number| machine(number, program, dir.path()));
            let _machines = machines.collect::<Result<Vec<_>>>()?;
            Runtime::new()?.block_on(measure())
        })?;
        crate::figures::print(name, &mut times, goal);
    }
    Ok(())
}

/// Starts a machine that responds with its number. It runs as long as the runtime.
fn machine(number: u8, program: Program, dir: &Path) -> Result<Runtime> {
    let namespace = Namespace::new()?;
    ip(&format!(
        "link add port{number} master bridge0 up type veth peer name eth0 netns {}",
        namespace.path()
    ))?;
    namespace.ip(&format!("address add 192.0.2.{number}/24 dev eth0\nlink set eth0 up"))?;
    // In place of a service proxy: the kernel accepts packets for the address, but leaves ARP to the program.
    namespace.ip(&format!("address add {ADDRESS}/32 dev lo"))?;
    namespace.enter(|| {
        std::fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "1")?;
        std::fs::write("/proc/sys/net/ipv4/conf/all/arp_announce", "2")?;
        let runtime = Runtime::new()?;
        let socket = runtime.block_on(UdpSocket::bind((ADDRESS, PORT)))?;
        runtime.spawn(async move {
            while let Ok((_, client)) = socket.recv_from(&mut [0]).await {
                let _ = socket.send_to(&[number], client).await;
            }
        });
        runtime.block_on(async {
            match program {
                Program::Announcer => start_announcer(number),
                Program::Keepalived(interval) => start_keepalived(number, interval, dir),
            }
        })?;
        Ok(runtime)
    })
}

fn start_announcer(number: u8) -> Result<()> {
    let config = announcer::Config {
        name: number.to_string(),
        own_address: [192, 0, 2, number].into(),
        restart_grace: Duration::ZERO,
    };
    let (_, plan) = watch::channel(announcer::Plan {
        addresses: [ADDRESS.parse()?].into(),
        ..Default::default()
    });
    tokio::spawn(announcer::run(config, plan, watch::Sender::default(), Default::default()));
    Ok(())
}

fn start_keepalived(number: u8, interval: f64, dir: &Path) -> Result<()> {
    let file = |extension: &str| dir.join(format!("{number}.{extension}")).display().to_string();
    // High priorities shorten its timeout.
    let priority = 250 - 20 * number;
    let config = format!(
        "vrrp_instance bench {{\n version 3\n state BACKUP\n nopreempt\n interface eth0\n virtual_router_id 1\n \
         priority {priority}\n advert_int {interval}\n virtual_ipaddress {{\n {ADDRESS}/32\n }}\n}}\n"
    );
    std::fs::write(file("conf"), config)?;
    let mut command = tokio::process::Command::new("keepalived");
    command.args([
        "--dont-fork",
        "--vrrp",
        "--no-syslog",
        "-f",
        &file("conf"),
        "-p",
        &file("pid"),
        "-r",
        &file("vrrp"),
    ]);
    let mut child =
        command.stderr(Stdio::null()).kill_on_drop(true).spawn().context("starting keepalived")?;
    tokio::spawn(async move { child.wait().await });
    Ok(())
}

async fn measure() -> Result<Vec<Duration>> {
    let mut times = Vec::new();
    responder(None).await?;
    for round in 0..ROUNDS {
        // The last holder rejoins, and failures fall on all phases of the heartbeats.
        tokio::time::sleep(Duration::from_secs(2) + Duration::from_secs(1) * round / ROUNDS).await;
        let holder = responder(None).await?;
        let started = Instant::now();
        ip(&format!("link set port{holder} down"))?;
        responder(Some(holder)).await?;
        times.push(started.elapsed());
        ip(&format!("link set port{holder} up"))?;
    }
    Ok(times)
}

/// Waits for a response from a machine other than `failed`.
async fn responder(failed: Option<u8>) -> Result<u8> {
    let (socket, started) = (UdpSocket::bind("0.0.0.0:0").await?, Instant::now());
    let (mut ticks, mut number) = (tokio::time::interval(Duration::from_millis(1)), [0]);
    loop {
        ticks.tick().await;
        if socket.try_recv(&mut number).is_ok() && Some(number[0]) != failed {
            return Ok(number[0]);
        }
        ensure!(started.elapsed() < TIMEOUT, "no machine took the address");
        socket.send_to(&[0], (ADDRESS, PORT)).await?;
    }
}
