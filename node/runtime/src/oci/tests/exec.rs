//! Exec and attach: streams, exit codes, terminals.

use super::*;

impl Node {
    /// Runs an exec in a new container.
    async fn exec(&self, exec: Exec) -> Session {
        let sandbox = self.sandbox().await;
        let id = self.start(&sandbox, self.shell("while :; do sleep 1; done")).await;
        self.runtime.exec(&id, exec).await.unwrap()
    }
}

#[tokio::test]
async fn exec_returns_output_and_exit_code() {
    requirements::require!(Containers);
    let node = Node::new("exec").await;
    let session = node.exec(command(&["sh", "-c", "echo hi; exit 4"])).await;
    let (text, code) = output(session).await;
    assert_eq!((text.as_str(), code.unwrap()), ("hi\n", 4));
    node.cleanup().await;
}

#[tokio::test]
async fn exec_of_a_missing_program_fails() {
    requirements::require!(Containers);
    let node = Node::new("exec-missing").await;
    let (_, result) = output(node.exec(command(&["nonsense"])).await).await;
    assert!(result.unwrap_err().to_string().contains("executable file not found"));
    node.cleanup().await;
}

#[tokio::test]
async fn exec_forwards_standard_input_until_its_end() {
    requirements::require!(Containers);
    let node = Node::new("exec-stdin").await;
    let mut session = node.exec(Exec { stdin: true, ..command(&["cat"]) }).await;
    let mut stdin = session.stdin.take().unwrap();
    stdin.write_all(b"text").await.unwrap();
    drop(stdin);
    assert_eq!(output(session).await.0, "text");
    node.cleanup().await;
}

#[tokio::test]
async fn exec_opens_a_terminal_of_the_requested_size() {
    requirements::require!(Containers);
    let node = Node::new("exec-tty").await;
    let size = Some(Size { width: 97, height: 31 });
    let exec = Exec { tty: true, size, ..command(&["sh", "-c", "tty; stty size"]) };
    let (text, code) = output(node.exec(exec).await).await;
    assert!(text.contains("/dev/pts/") && text.contains("31 97"), "{text:?}");
    assert_eq!(code.unwrap(), 0);
    node.cleanup().await;
}

#[tokio::test]
async fn attach_forwards_input_and_output_with_and_without_a_terminal() {
    requirements::require!(Containers);
    let node = Node::new("attach").await;
    let sandbox = node.sandbox().await;
    for tty in [true, false] {
        let script = "read line; echo got $line; exit 5";
        let config = ContainerConfig { tty, stdin: true, stdin_once: true, ..node.shell(script) };
        let id = node.runtime.create_container(&sandbox.id, config).await.unwrap();
        let exec = Exec { stdin: true, stdout: true, tty, ..Exec::default() };
        let mut session = node.runtime.attach(&id, exec).await.unwrap();
        node.runtime.start_container(&id).await.unwrap();
        session.stdin.as_mut().unwrap().write_all(b"me\n").await.unwrap();
        let (text, code) = output(session).await;
        assert!(text.contains("got me"), "{text:?}");
        assert_eq!(code.unwrap(), 5);
        node.exit(&id).await;
        node.runtime.remove_container(&id).await.unwrap();
    }
    node.cleanup().await;
}
