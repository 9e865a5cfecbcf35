//! Security settings of containers, and the protection of their files and images.

use super::*;
use crate::image::tests::{Item, docker_archive, tar_of};
use std::fs;
use std::os::unix::fs::PermissionsExt;

#[tokio::test]
async fn a_container_without_its_apparmor_profile_is_not_created() {
    requirements::require!(Containers);
    let node = Node::new("apparmor").await;
    let mut config = node.shell("true");
    config.security.apparmor = AppArmor::Localhost("no-such-profile".into());
    let created = node.runtime.create_container(&node.sandbox().await.id, config).await;
    assert!(created.unwrap_err().to_string().to_lowercase().contains("apparmor"));
    node.cleanup().await;
}

#[tokio::test]
async fn existing_directories_are_closed_and_any_user_runs_containers() {
    requirements::require!(Containers);
    let node = Node::new("modes").await;
    let dirs = [&node.config.data_dir, &node.config.state_dir, &node.config.images()];
    for dir in dirs {
        fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).unwrap();
    }
    open("oci", node.config.clone()).unwrap();
    assert_eq!(dirs.map(|dir| dir.metadata().unwrap().permissions().mode() & 0o777), [0o700; 3]);
    let mut config = node.shell("ls / && touch /dev/shm/a");
    config.security.run_as.uid = Some(1000);
    node.succeeds(config).await;
    node.cleanup().await;
}

#[tokio::test]
async fn a_container_gets_and_keeps_the_checked_image_after_its_tag_has_moved() {
    requirements::require!(Containers);
    let node = Node::new("image-id").await;
    let checked = node.runtime.resolve_image(DEMO).await.unwrap().unwrap().id;
    let archive = node.dir.path().join("other.tar");
    docker_archive(&archive, DEMO, &[tar_of(&[Item::File("no-shell", "")])], None);
    node.runtime.import_image(&archive).await.unwrap();
    let image_id = Some(checked.clone());
    node.succeeds(ContainerConfig { image_id, ..node.shell("true") }).await;
    let error = node.runtime.remove_image(&checked).await.unwrap_err().to_string();
    assert!(error.contains("in use"), "{error}");
    node.runtime.remove_image(DEMO).await.unwrap();
    node.cleanup().await;
}
