//! Garbage collection of unused images when the disk fills up, least recently used first, as
//! upstream's kubelet does.

use crate::config::Config;
use crate::ctx::Ctx;
use crate::node::machine::{self, Disk};
use client::events::Type;
use runtime::Image;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const INCOMPLETE_PULL_MAX_AGE: Duration = Duration::from_secs(6 * 3600);

#[derive(Clone, Copy, Debug)]
struct ImageRecord {
    first_seen: Instant,
    last_used: Option<Instant>,
}

pub(crate) async fn run(ctx: &Ctx) {
    let mut records: HashMap<String, ImageRecord> = HashMap::new();
    let mut failures = stdx::FailureLog::new("image garbage collection");
    loop {
        failures.record(&collect(ctx, &mut records).await);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn collect(ctx: &Ctx, records: &mut HashMap<String, ImageRecord>) -> runtime::Result<()> {
    let containers = ctx.runtime.list_containers().await?;
    let images = ctx.runtime.list_images().await?;
    let now = Instant::now();
    records.retain(|id, _| images.iter().any(|image| image.id == *id));
    for image in &images {
        let record = records.entry(image.id.clone());
        let record = record.or_insert(ImageRecord { first_seen: now, last_used: None });
        if containers.iter().any(|container| container.uses(image)) {
            record.last_used = Some(now);
        }
    }
    let disk = || machine::disk(&ctx.config.data_dir);
    let Some(required) = disk().and_then(|disk| bytes_to_free(disk, &ctx.config)) else {
        return Ok(());
    };
    ctx.runtime.remove_orphans(INCOMPLETE_PULL_MAX_AGE).await?;
    let before = disk().map_or(0, |disk| disk.free);
    let freed = || disk().map_or(0, |disk| disk.free.saturating_sub(before));
    for id in candidates(&images, records, ctx.config.images.gc_min_age, now) {
        if freed() >= required {
            break;
        }
        tracing::info!(image = id, "removing unused image, disk usage is above the threshold");
        ctx.runtime.remove_image(&id).await?;
    }
    if freed() < required {
        let note = format!(
            "Failed to garbage collect required amount of images. Attempted to free {required} bytes, \
             but only found {} bytes eligible to free.",
            freed()
        );
        ctx.events.node(&ctx.config.name, Type::Warning, "FreeDiskSpaceFailed", &note);
    }
    Ok(())
}

/// Bytes to free; `None` while disk usage is below the high threshold.
fn bytes_to_free(disk: Disk, config: &Config) -> Option<u64> {
    let percent = |percent: u8| disk.total / 100 * u64::from(percent);
    let used = disk.total.saturating_sub(disk.free);
    let is_enabled = disk.total > 0 && config.images.gc_high_percent < 100;
    let is_full = is_enabled && used >= percent(config.images.gc_high_percent);
    is_full.then(|| used.saturating_sub(percent(config.images.gc_low_percent)))
}

/// Ids of images that may be removed, in the order of removal.
fn candidates(
    images: &[Image],
    records: &HashMap<String, ImageRecord>,
    min_age: Duration,
    now: Instant,
) -> Vec<String> {
    let mut unused: Vec<(&Image, ImageRecord)> = images
        .iter()
        .filter(|image| !image.pinned)
        .filter_map(|image| Some((image, *records.get(&image.id)?)))
        .filter(|(_, record)| record.last_used != Some(now) && now - record.first_seen >= min_age)
        .collect();
    unused.sort_by_key(|(_, record)| (record.last_used, record.first_seen));
    unused.into_iter().map(|(image, _)| image.id.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collection_begins_at_the_high_threshold_and_frees_down_to_the_low_one() {
        let config = Config::new("n", "10.0.0.1".parse().unwrap(), std::path::Path::new("/"));
        let disk = |free: u64| Disk { total: 1000, free, ..Disk::default() };
        assert_eq!(bytes_to_free(disk(151), &config), None);
        assert_eq!(bytes_to_free(disk(150), &config), Some(50));
        assert_eq!(bytes_to_free(disk(0), &config), Some(200));
    }

    #[test]
    fn images_that_are_in_use_new_or_pinned_are_kept() {
        let start = Instant::now();
        let after = |seconds: u64| start + Duration::from_secs(seconds);
        let now = after(1000);
        let rows: [(&str, u64, Option<u64>); 6] = [
            ("used-late", 0, Some(900)),
            ("in-use", 0, Some(1000)),
            ("never-used", 10, None),
            ("new", 990, None),
            ("pinned", 0, None),
            ("used-early", 0, Some(100)),
        ];
        let (mut images, mut records) = (Vec::new(), HashMap::new());
        for (id, first, last) in rows {
            images.push(Image { id: id.into(), pinned: id == "pinned", ..Image::default() });
            let record = ImageRecord { first_seen: after(first), last_used: last.map(after) };
            records.insert(id.to_owned(), record);
        }
        let found = candidates(&images, &records, Duration::from_secs(120), now);
        assert_eq!(found, ["never-used", "used-early", "used-late"]);
    }
}
