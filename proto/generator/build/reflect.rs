//! Generates the `Reflect` implementations of `proto/src/reflect.rs` from the descriptors.

use std::collections::BTreeSet;

use heck::{ToShoutySnakeCase as _, ToSnakeCase as _, ToUpperCamelCase as _};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

/// Returns Rust source for every message that a service other than `Operations` uses. That service has no HTTP form.
pub(crate) fn generate(file: &FileDescriptorProto) -> String {
    let services = file.service.iter().filter(|service| service.name() != "Operations");
    let methods = services.flat_map(|service| &service.method);
    let requests = reachable(file, methods.clone().map(|method| method.input_type()).collect());
    let responses = reachable(file, methods.map(|method| method.output_type()).collect());
    let messages = file.message_type.iter().filter_map(|message| {
        let in_request = requests.contains(message.name());
        (in_request || responses.contains(message.name())).then(|| message_impl(message, in_request))
    });
    file.enum_type.iter().map(enum_words).chain(messages).collect()
}

/// Returns the names of the given messages and of all messages that they contain.
fn reachable<'a>(file: &'a FileDescriptorProto, mut pending: Vec<&'a str>) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    while let Some(name) = pending.pop().map(short_name) {
        if let Some(message) = file.message_type.iter().find(|message| message.name() == name)
            && found.insert(name)
        {
            pending.extend(message.field.iter().map(FieldDescriptorProto::type_name));
        }
    }
    found
}

/// Returns a constant with the words of an enum, indexed by number: `SESSION_STATE_LIVE` becomes `live`.
fn enum_words(descriptor: &EnumDescriptorProto) -> String {
    let constant = descriptor.name().to_shouty_snake_case();
    let words = descriptor.value.iter().zip(0..).map(|(value, number)| {
        assert_eq!(value.number(), number, "number the values of {} from 0, without gaps", descriptor.name());
        value.name().trim_start_matches(&format!("{constant}_")).to_lowercase()
    });
    let words: Vec<String> = words.collect();
    format!("/// The words of [`v1::{}`].\npub const {constant}: &[&str] = &{words:?};\n", descriptor.name())
}

fn message_impl(message: &DescriptorProto, in_request: bool) -> String {
    let name = message.name();
    let fields: Vec<&str> = message.field.iter().map(FieldDescriptorProto::name).collect();
    let mut alphabetical: Vec<usize> = (0..fields.len()).collect();
    alphabetical.sort_by_key(|index| fields[*index]);
    let (mut values, mut slots, mut variants) = (String::new(), String::new(), String::new());
    let mut oneof_impl = String::new();
    for (index, field) in message.field.iter().enumerate() {
        let words = (field.r#type() == Type::Enum).then(|| short_name(field.type_name()).to_shouty_snake_case());
        let value = |reference: &str| match &words {
            Some(words) => format!("enum_value({reference}, {words})"),
            None => format!("ToValue::to_value({reference})"),
        };
        // A field marked `optional` is in a synthetic oneof of its own, and is an `Option` in Rust.
        if field.oneof_index.is_some() && !field.proto3_optional() {
            let [oneof] = &message.oneof_decl[..] else { panic!("give {name} one oneof and no optional field") };
            let (module, oneof) = (name.to_snake_case(), oneof.name());
            let variant = format!("v1::{module}::{}::{}", camel_case(oneof), camel_case(field.name()));
            variants += &format!("{variant}(value) => ({:?}, {}),\n", field.name(), value("value"));
            oneof_impl = format!(
                "fn oneof(&self) -> Option<(&'static str, Value<'_>)> {{ Some(match self.{oneof}.as_ref()? {{ {variants} }}) }}"
            );
            continue;
        }
        let place = format!("self.r#{}", field.name());
        values += &format!("{index} => Some({}),\n", value(&format!("&{place}")));
        if in_request {
            slots += &match &words {
                Some(words) => format!("{index} => Slot::Enum(&mut {place}, {words}),\n"),
                None => format!("{index} => ToSlot::to_slot(&mut {place}),\n"),
            };
        }
    }
    format!(
        "impl Reflect for v1::{name} {{
            fn descriptor(&self) -> &'static Descriptor {{
                &Descriptor {{ fields: &{fields:?}, alphabetical: &{alphabetical:?} }}
            }}
            fn value(&self, index: usize) -> Option<Value<'_>> {{ match index {{ {values} _ => None }} }}
            fn slot(&mut self, index: usize) -> Slot<'_> {{ match index {{ {slots} _ => no_slot({name:?}, index) }} }}
            {oneof_impl}
        }}\n"
    )
}

/// Returns `Group` for `.coterie.v1.Group`.
pub(crate) fn short_name(type_name: &str) -> &str {
    type_name.rsplit('.').next().unwrap_or_default()
}

/// Returns prost's name for a oneof or one of its variants.
fn camel_case(name: &str) -> String {
    let camel = name.to_upper_camel_case();
    if camel == "Self" { camel + "_" } else { camel }
}
