//! Alarms of the cluster: NOSPACE and CORRUPT keep all members from taking writes until the alarm
//! is disarmed.

use std::{collections::BTreeSet, io};

use proto::etcdserverpb::{AlarmMember, AlarmType};

use super::{
    batch::Batch,
    disk::{self, Disk},
    schema::KeyKind,
};

/// Active alarms, by type and member.
#[derive(Debug, Default)]
pub(crate) struct Alarms {
    active: BTreeSet<(i32, u64)>,
}

impl Alarms {
    pub(crate) fn load(disk: &Disk) -> io::Result<Self> {
        let mut active = BTreeSet::new();
        for (key, _) in disk.all(KeyKind::Alarm)? {
            let bad = || disk::invalid("alarm with an invalid key");
            let (kind, member) = key.split_first_chunk::<4>().ok_or_else(bad)?;
            let member = member.try_into().map_err(|_| bad())?;
            active.insert((i32::from_be_bytes(*kind), u64::from_be_bytes(member)));
        }
        Ok(Self { active })
    }

    /// Whether an alarm of this type is active for any member.
    pub(crate) fn is_active(&self, kind: AlarmType) -> bool {
        self.active.iter().any(|(active, _)| *active == kind as i32)
    }

    pub(crate) fn is_active_for(&self, kind: AlarmType, member: u64) -> bool {
        self.active.contains(&(kind as i32, member))
    }

    /// The active alarms of a type; [`AlarmType::None`] is every type.
    pub(crate) fn list(&self, kind: AlarmType) -> Vec<AlarmMember> {
        let alarms = self
            .active
            .iter()
            .map(|(alarm, member_id)| AlarmMember { member_id: *member_id, alarm: *alarm });
        alarms.filter(|alarm| kind == AlarmType::None || alarm.alarm == kind as i32).collect()
    }

    pub(crate) fn activate(&mut self, batch: &mut Batch, alarm: AlarmMember) {
        put(batch, &alarm);
        self.active.insert((alarm.alarm, alarm.member_id));
    }

    /// Disarms an alarm; returns whether it was active.
    pub(crate) fn deactivate(&mut self, batch: &mut Batch, alarm: AlarmMember) -> bool {
        batch.delete(KeyKind::Alarm, &key(&alarm));
        self.active.remove(&(alarm.alarm, alarm.member_id))
    }
}

/// Adds the record of an alarm to a batch.
pub(crate) fn put(batch: &mut Batch, alarm: &AlarmMember) {
    batch.put(KeyKind::Alarm, &key(alarm), b"");
}

fn key(alarm: &AlarmMember) -> [u8; 12] {
    let mut key = [0; 12];
    key[..4].copy_from_slice(&alarm.alarm.to_be_bytes());
    key[4..].copy_from_slice(&alarm.member_id.to_be_bytes());
    key
}
