//! Reads the methods, messages and comments of `coterie.v1` from the protobuf descriptors.

use std::collections::BTreeMap;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

// The field numbers in descriptor.proto that make up the path of a source location.
const MESSAGE: i32 = 4;
const SERVICE: i32 = 6;
/// A message's field, or a service's method.
const CHILD: i32 = 2;

pub(super) struct Api {
    /// By `Service.Method`.
    pub(super) rpcs: BTreeMap<String, Rpc>,
    pub(super) messages: BTreeMap<String, Message>,
}

pub(super) struct Rpc {
    pub(super) comment: String,
    pub(super) request: String,
    pub(super) response: String,
    pub(super) is_streaming: bool,
}

pub(super) struct Message {
    pub(super) name: String,
    pub(super) comment: String,
    pub(super) fields: Vec<Field>,
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) comment: String,
    pub(super) kind: Kind,
    pub(super) is_repeated: bool,
    pub(super) is_optional: bool,
    pub(super) in_oneof: bool,
}

pub(super) enum Kind {
    Bool,
    U32,
    U64,
    I64,
    String,
    Bytes,
    /// The name of the enum, and its words without `unspecified`.
    Enum(String, Vec<String>),
    Map,
    Message(String),
}

impl Api {
    pub(super) fn load() -> Self {
        let files = FileDescriptorSet::decode(coterie_proto::DESCRIPTORS).unwrap().file;
        let file = files.iter().find(|file| file.package() == "coterie.v1").unwrap();
        let mut api = Self { rpcs: BTreeMap::new(), messages: BTreeMap::new() };
        for (service, outer) in file.service.iter().zip(0..) {
            for (method, inner) in service.method.iter().zip(0..) {
                let rpc = Rpc {
                    comment: comment(file, &[SERVICE, outer, CHILD, inner]),
                    request: short_name(method.input_type()),
                    response: short_name(method.output_type()),
                    is_streaming: method.server_streaming(),
                };
                api.rpcs.insert(format!("{}.{}", service.name(), method.name()), rpc);
            }
        }
        for (message, outer) in file.message_type.iter().zip(0..) {
            let fields = message.field.iter().zip(0..).map(|(field, inner)| {
                let kind = kind(file, field);
                Field {
                    name: field.name().to_owned(),
                    comment: comment(file, &[MESSAGE, outer, CHILD, inner]),
                    is_repeated: field.label() == Label::Repeated && !matches!(kind, Kind::Map),
                    is_optional: field.proto3_optional(),
                    in_oneof: field.oneof_index.is_some() && !field.proto3_optional(),
                    kind,
                }
            });
            let (name, comment) = (message.name().to_owned(), comment(file, &[MESSAGE, outer]));
            api.messages.insert(name.clone(), Message { name, comment, fields: fields.collect() });
        }
        api
    }
}

impl Message {
    /// Returns the field that a route names.
    pub(super) fn field(&self, name: &str) -> &Field {
        let field = self.fields.iter().find(|field| field.name == name);
        field.unwrap_or_else(|| panic!("a route names `{name}`, which is not a field of {}", self.name))
    }
}

fn kind(file: &FileDescriptorProto, field: &FieldDescriptorProto) -> Kind {
    let name = short_name(field.type_name());
    match field.r#type() {
        Type::Bool => Kind::Bool,
        Type::Uint32 => Kind::U32,
        Type::Uint64 => Kind::U64,
        Type::Sint64 => Kind::I64,
        Type::String => Kind::String,
        Type::Bytes => Kind::Bytes,
        Type::Enum => {
            let values = &file.enum_type.iter().find(|descriptor| descriptor.name() == name).unwrap().value;
            let prefix = values[0].name().trim_end_matches("UNSPECIFIED");
            Kind::Enum(name, values[1..].iter().map(|value| value.name()[prefix.len()..].to_lowercase()).collect())
        }
        // The only nested messages are the entries of maps.
        Type::Message if name.contains('.') => Kind::Map,
        Type::Message => Kind::Message(name),
        other => panic!("{other:?} has no JSON form"),
    }
}

fn short_name(type_name: &str) -> String {
    type_name.trim_start_matches(".coterie.v1.").to_owned()
}

/// Returns the comment above or beside a definition, on one line.
fn comment(file: &FileDescriptorProto, path: &[i32]) -> String {
    let locations = file.source_code_info.iter().flat_map(|source| &source.location);
    let comments = locations.filter(|location| location.path == path);
    let comments = comments.flat_map(|location| [location.leading_comments(), location.trailing_comments()]);
    comments.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}
