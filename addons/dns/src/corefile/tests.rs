//! Valid Corefiles, and the line numbers of errors.

use super::*;
use crate::plugins::Settings;

/// The default Corefile of kubeadm.
const KUBEADM: &str = "
.:53 {
    errors
    health {
       lameduck 5s
    }
    ready
    kubernetes cluster.local in-addr.arpa ip6.arpa {
       pods insecure
       fallthrough in-addr.arpa ip6.arpa
       ttl 30
    }
    prometheus :9153
    forward . 192.0.2.1 {
       max_concurrent 1000
    }
    cache 30 {
       disable success cluster.local
       disable denial cluster.local
    }
    loop
    reload
    loadbalance
}
";

fn settings(text: &str) -> Result<Settings, CorefileError> {
    let blocks = parse(text, Path::new("/nowhere"))?;
    let mut settings = Settings::default();
    blocks.iter().try_for_each(|block| settings.read(block))?;
    Ok(settings)
}

#[test]
fn the_corefile_of_kubeadm_is_valid() {
    let settings = settings(KUBEADM).expect("a valid Corefile");
    assert_eq!(settings.lameduck, Duration::from_secs(5));
    assert_eq!(settings.health, Some((None, 8080)));
    assert_eq!(settings.prometheus, Some((None, 9153)));
    assert!(settings.errors.is_some() && settings.detect_loops && settings.loadbalance);
    assert!(
        settings.kubernetes.is_some() && settings.cache.is_some() && settings.forward.len() == 1
    );
}

#[test]
fn blocks_words_comments_and_imports_are_parsed() {
    let text = "# head\n(common) {\n errors\n log\n}\na.test b.test:1053, c.test { # zones\n import common\n \
                hosts { 10.0.0.1 \"x y\" }\n}\n. { ready }\n";
    let blocks = parse(text, Path::new("/nowhere")).expect("a valid Corefile");
    let keys: Vec<&[String]> = blocks.iter().map(|block| block.keys.as_slice()).collect();
    assert_eq!(keys, [&["a.test", "b.test:1053", "c.test"][..], &["."]]);
    let names: Vec<&str> = blocks[0].directives.iter().map(|one| one.name.as_str()).collect();
    assert_eq!(names, ["errors", "log", "hosts"]);
    assert_eq!(blocks[0].directives[2].body[0].args, ["x y"]);
}

#[test]
fn a_corefile_without_braces_is_one_block() {
    let blocks = parse(".\nerrors\nready\n", Path::new("/nowhere")).expect("a valid Corefile");
    assert_eq!(blocks.len(), 1);
    assert_eq!(blocks[0].directives.len(), 2);
}

#[test]
fn an_incomplete_variable_is_not_replaced() {
    for word in ["{%}", "{$", "{%a"] {
        let error = settings(&format!(". {{\n {word}\n}}")).err().expect(word);
        assert_eq!(error.line, 2, "{error}");
    }
}

#[test]
fn errors_contain_line_and_cause() {
    let cases = [
        ("", 1, "missing server block"),
        (". {\n errors\n", 1, "missing }"),
        (". {\n errors\n}\n}\n", 4, "zones"),
        (". {\n errors\n speling\n}", 3, "unknown plugin \"speling\"; supported are acl, any"),
        (". {\n errors\n\n errors\n}", 4, "more than once"),
        (". {\n kubernetes cluster.local {\n  pods maybe\n }\n}", 3, "not \"maybe\""),
        (". {\n kubernetes {\n  ttl 4000\n }\n}", 3, "0-3600"),
        (". {\n cache 30 {\n  fetch 1\n }\n}", 3, "unknown option \"fetch\""),
        (". {\n forward .\n}", 2, "requires a server"),
        (". {\n forward . nowhere\n}", 2, "neither an address nor a readable file"),
        (". {\n forward . quic://192.0.2.1\n}", 2, "dns:// and tls://"),
        (". {\n health 8080\n}", 2, "invalid address"),
        (". {\n reload 1s\n}", 2, "at least"),
        (". {\n import gone\n}", 2, "no snippet or file"),
        (". {\n log \"a\n}", 2, "missing closing quotation mark"),
        (". {\n rewrite type A AAA\n}", 2, "invalid record type"),
        (". {\n rewrite name sufix a b\n}", 2, "unexpected"),
        (". {\n rewrite ttl a 9-1\n}", 2, "invalid range"),
        (". {\n acl {\n allow net\n }\n}", 3, "net SOURCES"),
        (". {\n template IN A {\n answer \"{{ .Nam }}\"\n }\n}", 3, "unsupported expression"),
        (". {\n template IN A {\n answer \"{{ if .Name }}\"\n }\n}", 3, "missing {{ end }}"),
        (". {\n loop {\n  x\n }\n}", 3, "no options"),
    ];
    for (text, line, cause) in cases {
        let error = settings(text).err().expect(text);
        assert_eq!(error.line, line, "{text:?}: {error}");
        assert!(error.cause.contains(cause), "{text:?}: {error}");
    }
}
