//! Exec, attach and port forwarding.

use super::node::{FOREVER, Node, TIMEOUT, command, output};
use crate::{ContainerConfig, Exec, Session, Size};
use stdx::wait::until_some;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A web server that polls before it reads, as `nc` does. In Debian 12's runsc, a `read` of a socket never blocks.
const SERVER: &str = "trap exit TERM; \
    nc -ll -p 8080 -e sh -c 'until read -t 0; do sleep 0.05; done; exec httpd -i -h /www' & wait";

/// Runs an exec in a new container.
async fn exec_in(node: &Node, exec: Exec) -> Session {
    let id = node.start(&node.sandbox().await, node.shell(FOREVER)).await;
    node.runtime.exec(&id, exec).await.unwrap()
}

pub(crate) async fn exec_returns_output_and_exit_code(node: &Node) {
    let session = exec_in(node, command(&["sh", "-c", "echo hi; exit 4"])).await;
    let (text, code) = output(session).await;
    assert_eq!((text.as_str(), code.unwrap()), ("hi\n", 4));
}

pub(crate) async fn exec_of_a_missing_program_fails(node: &Node) {
    let (_, result) = output(exec_in(node, command(&["nonsense"])).await).await;
    let error = stdx::chain(&result.unwrap_err());
    assert!(error.contains("nonsense"), "{error}");
}

pub(crate) async fn exec_forwards_standard_input_until_its_end(node: &Node) {
    let mut session = exec_in(node, Exec { stdin: true, ..command(&["cat"]) }).await;
    let mut stdin = session.stdin.take().unwrap();
    stdin.write_all(b"text").await.unwrap();
    drop(stdin);
    assert_eq!(output(session).await.0, "text");
}

pub(crate) async fn exec_opens_a_terminal_of_the_requested_size(node: &Node) {
    let size = Some(Size { width: 97, height: 31 });
    // Engines set the size after the process has started.
    let script = "until stty size | grep '31 97'; do sleep 0.05; done; test -t 1";
    let exec = Exec { tty: true, stdin: true, size, ..command(&["sh", "-c", script]) };
    let (text, code) = output(exec_in(node, exec).await).await;
    assert!(text.contains("31 97"), "{text:?}");
    assert_eq!(code.unwrap(), 0);
}

pub(crate) async fn attach_forwards_input_and_output_with_and_without_a_terminal(node: &Node) {
    let sandbox = node.sandbox().await;
    for tty in [true, false] {
        let script = "read line; echo got $line; exit 5";
        let config = ContainerConfig { tty, stdin: true, stdin_once: true, ..node.shell(script) };
        let id = node.start(&sandbox, config).await;
        let exec = Exec { stdin: true, stdout: true, tty, ..Exec::default() };
        let mut session = node.runtime.attach(&id, exec).await.unwrap();
        session.stdin.as_mut().unwrap().write_all(b"me\n").await.unwrap();
        let (text, _) = output(session).await;
        assert!(text.contains("got me"), "{text:?}");
        assert_eq!(node.exit(&id).await.code, 5);
        node.runtime.remove_container(&id).await.unwrap();
    }
}

pub(crate) async fn port_forward_reaches_a_server_on_the_loopback_interface(node: &Node) {
    let sandbox = node.sandbox().await;
    let id = node.start(&sandbox, node.shell(SERVER)).await;
    let response = until_some("the server responds", || async {
        let mut stream = node.runtime.port_forward(&sandbox.id, 8080).await.ok()?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.ok()?;
        let mut response = String::new();
        (stream.read_to_string(&mut response).await.ok()? > 0).then_some(response)
    })
    .await;
    assert!(response.contains("It serves."), "{response}");
    node.runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
}

pub(crate) async fn containers_of_a_pod_reach_each_other_on_localhost(node: &Node) {
    let sandbox = node.sandbox().await;
    node.start(&sandbox, node.shell(SERVER)).await;
    let id = node.start(&sandbox, node.shell(FOREVER)).await;
    let script = r"until printf 'GET / HTTP/1.0\r\n\r\n' | nc 127.0.0.1 8080; do sleep 0.05; done";
    let page = node.run_in(&id, script).await;
    assert!(page.contains("It serves."), "{page}");
}
