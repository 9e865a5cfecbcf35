//! Runtime handlers, and the contract suite on other runtimes than runc.

use super::*;

#[tokio::test]
async fn a_container_keeps_the_program_and_arguments_of_its_handler() {
    requirements::require!(Containers);
    let node = Node::new("handlers").await;
    let calls = node.dir.path().join("calls");
    let words = ["sh", "-c", r#"echo "$@" >>"$0"; exec runc "$@""#, calls.to_str().unwrap()];
    let handlers = [("traced".to_owned(), words.map(str::to_owned).to_vec())].into();
    let runtime = open("oci", Config { handlers, ..node.config.clone() }).unwrap();
    runtime.version().await.unwrap();
    let names: Vec<_> = runtime.features().handlers.into_iter().map(|one| one.name).collect();
    assert!(
        ["", "runc", "traced"].iter().all(|name| names.iter().any(|one| one == name)),
        "{names:?}"
    );
    let of = |handler: &str| SandboxConfig { handler: handler.into(), ..node.sandbox_config() };
    assert!(runtime.run_pod_sandbox(of("true")).await.is_err(), "a program on the PATH");
    let sandbox = runtime.run_pod_sandbox(of("traced")).await.unwrap();
    let id = runtime.create_container(&sandbox.id, node.shell(FOREVER)).await.unwrap();
    runtime.start_container(&id).await.unwrap();
    // An agent that no longer has the handler.
    let session = node.reopen().exec(&id, command(&["echo", "hi"])).await.unwrap();
    assert_eq!(output(session).await.0, "hi\n");
    let calls = std::fs::read_to_string(calls).unwrap();
    assert!(calls.contains(" run ") && calls.contains(" exec "), "{calls}");
    let handlers = [("vm".to_owned(), vec!["/no/vm".to_owned()])].into();
    let error = open("oci", Config { handlers, ..node.config.clone() }).err().unwrap();
    assert_eq!(error.to_string(), "runtime handler vm: no OCI runtime at /no/vm");
    node.cleanup().await;
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn crun_keeps_the_contract() {
        requirements::require!(Containers, Program("crun"));
        let node = Node::with_runtime("crun", |_| CRUN.into()).await;
        assert_eq!(node.runtime.version().await.unwrap().name, "crun");
        contract::run_all(&node, &[]).await;
        node.cleanup().await;
    }

    #[tokio::test]
    async fn runsc_keeps_the_contract_and_refuses_shared_processes() {
        requirements::require!(Containers, Program("runsc"));
        let mut node = Node::new("runsc").await;
        node.driver.sandbox_template.handler = "runsc".into();
        let shared = SandboxConfig { share_processes: true, ..node.sandbox_config() };
        let error = node.runtime.run_pod_sandbox(shared).await.unwrap_err();
        assert_eq!(error.to_string(), "shareProcessNamespace is not supported with runsc");
        let except = [
            "containers_with_a_shared_process_namespace_see_each_other",
            "a_container_joins_the_process_namespace_of_its_target",
        ];
        contract::run_all(&node, &except).await;
        node.succeeds(node.shell("dmesg | grep gVisor")).await;
        node.cleanup().await;
    }
}
