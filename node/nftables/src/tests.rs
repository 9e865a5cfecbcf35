//! Tables in a network namespace, as the `nft` program lists them.

use crate::{
    Batch, DataType, Element, Expressions, Family, Netfilter, Register, SetSpec, concat, octets,
};
use stdx::IpFamily::{V4, V6};

fn ip(text: &str) -> Vec<u8> {
    octets(text.parse().unwrap())
}

#[test]
fn nft_lists_sets_with_ranges_in_one_and_in_several_fields() {
    requirements::require!(Root, Program("nft"));
    let mut batch = Batch::new(Family::Inet, "test");
    batch.replace_table();
    let single = SetSpec::new("single", &[DataType::Address(V4)]).intervals();
    batch.set(&single);
    batch.add(
        &single,
        &[
            Element::range(ip("10.0.0.0"), ip("10.0.255.255")),
            Element::range(ip("240.0.0.0"), ip("255.255.255.255")),
        ],
    );
    let pairs = SetSpec::new("pairs", &[DataType::Address(V6), DataType::Port]).intervals();
    let key = |address, port: u16| concat(&[&ip(address), &port.to_be_bytes()]);
    batch.set(&pairs);
    batch.add(&pairs, &[Element::range(key("fd00::", 80), key("fd00::ff", 90))]);
    let first = Register(0);
    let rule = Expressions::new()
        .family(first, V6)
        .source(V6, first)
        .port(first.after(DataType::Address(V6)));
    batch.chain("check");
    batch.rule("check", &rule.in_set("pairs", first).reject(Family::Inet));
    let listing = std::thread::spawn(|| {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        Netfilter::open().unwrap().commit(batch).unwrap();
        std::process::Command::new("nft").arg("list ruleset").output().unwrap().stdout
    });
    let listing = String::from_utf8(listing.join().unwrap()).unwrap();
    for expected in
        ["10.0.0.0/16", "240.0.0.0/4", "fd00::/120 . 80-90", "ip6 saddr . th dport @pairs reject"]
    {
        assert!(listing.contains(expected), "{expected} in {listing}");
    }
}
