//! Compiles the `.proto` files without `protoc`, which would have to be installed.

use std::{env, error::Error, fs, path::Path};

use prost::Message;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=protos");
    let mut files = Vec::new();
    for entry in fs::read_dir("protos")? {
        files.push(entry?.path());
    }
    files.sort();
    let descriptors = protox::compile(&files, ["protos"])?;
    // The descriptors have etcd's field names, where Rust has others.
    let mut named = descriptors.clone();
    // Comments and their places would be most of the memory of the decoded descriptors.
    named.file.iter_mut().for_each(|file| file.source_code_info = None);
    let messages = named.file.iter_mut().flat_map(|file| file.message_type.iter_mut());
    for field in messages.flat_map(|message| message.field.iter_mut()) {
        if let Some(name) = field.json_name.as_ref().filter(|name| name.ends_with("URLs")) {
            field.name = Some(name.clone());
        }
    }
    let out = env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?;
    fs::write(Path::new(&out).join("descriptors.bin"), named.encode_to_vec())?;
    tonic_prost_build::configure()
        .bytes(".")
        .build_transport(false)
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)?;
    Ok(())
}
