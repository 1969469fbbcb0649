//! Compiles the `.proto` files without protoc. `tests/generated.rs` copies the result to `proto/src/generated` and `client`.

use std::path::Path;

use prost::Message as _;

mod method_tables;
mod reflect;

const APPLICATION_PACKAGE: &str = "coterie.v1";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "coterie/v1/coterie.proto",
        "coterie/peer/v1/peer.proto",
        "coterie/admin/v1/admin.proto",
        "coterie/admin/v1/backup.proto",
        "coterie/issuer/v1/issuer.proto",
    ];
    for file in files {
        println!("cargo:rerun-if-changed=../{file}");
    }
    let mut descriptors = protox::compile(files, [".."])?;
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    // The files of an earlier build would pass for present ones.
    std::fs::remove_dir_all(&out)?;
    let (out, sdks) = (out.join("proto"), out.join("client"));

    let api =
        descriptors.file.iter_mut().find(|file| file.package() == APPLICATION_PACKAGE).ok_or("no application API")?;
    for (path, table) in method_tables::generate(api)? {
        write(&sdks.join(path), table)?;
    }
    method_tables::remove_tags(api);
    write(&out.join("reflect.rs"), reflect::generate(api))?;
    write(&out.join("coterie.bin"), trim_source_info(descriptors.clone()).encode_to_vec())?;

    // Large, rare responses are boxed so that they do not set the size of every `Result`.
    let large = [
        "get_group",
        "create_group",
        "configure_group",
        "step_down",
        "release",
        "promote",
        "evict",
        "join_lease",
        "join",
        "watch_group",
        "set_metadata",
        "set_candidate",
        "receive",
        "consume",
        "set_schedule",
        "self_shards",
        "get_shards",
        "watch_shards",
    ];
    let messages = tonic_prost_build::configure().bytes(".").out_dir(&out);
    let messages =
        large.iter().fold(messages, |builder, field| builder.boxed(format!(".coterie.v1.Result.response.{field}")));
    messages.compile_fds(descriptors.clone())?;
    // The peer service again, with small buffers (`proto/src/codec.rs`).
    descriptors.file.retain(|file| file.package() == "coterie.peer.v1");
    let peer = || tonic_prost_build::configure().bytes(".").codec_path("crate::codec::SmallBufferCodec");
    peer().build_server(false).out_dir(&out).compile_fds(descriptors.clone())?;
    // Its server leaves out the streams that last. The sidecar frames those itself, because tonic's buffers never shrink.
    for service in descriptors.file.iter_mut().flat_map(|file| &mut file.service) {
        service.method.retain(|method| !["Link", "Reach", "Watch"].contains(&method.name()));
    }
    let server = out.join("server");
    std::fs::create_dir_all(&server)?;
    peer()
        .build_client(false)
        .out_dir(&server)
        .extern_path(".coterie.peer.v1", "crate::peer")
        .compile_fds(descriptors)?;
    Ok(())
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::fs::write(path, content)
}

/// Drops all source information except the comments of the application API, because gRPC reflection keeps the
/// descriptors in every sidecar's memory.
fn trim_source_info(mut descriptors: prost_types::FileDescriptorSet) -> prost_types::FileDescriptorSet {
    for file in &mut descriptors.file {
        if file.package() != APPLICATION_PACKAGE {
            file.source_code_info = None;
        } else if let Some(source) = &mut file.source_code_info {
            source
                .location
                .retain(|location| location.leading_comments.is_some() || location.trailing_comments.is_some());
        }
    }
    descriptors
}
