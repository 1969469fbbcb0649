//! Writes messages as JSON: compact, with keys in alphabetical order, and with every field, so that a client need not
//! know the defaults.

use std::collections::BTreeMap;

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD as BASE64;
use coterie_proto::reflect::{Reflect, Value};
use serde::ser::{Serialize, SerializeMap as _, Serializer};

/// Returns a message as JSON, without the top-level fields in `omitted`.
pub fn message(message: &dyn Reflect, omitted: &[&str]) -> String {
    to_string(&Object { message, omitted })
}

/// Returns the value of a field as JSON.
pub fn value(value: Value<'_>) -> String {
    to_string(&Field(value))
}

fn to_string(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys are strings")
}

struct Object<'a> {
    message: &'a dyn Reflect,
    omitted: &'a [&'a str],
}

impl Serialize for Object<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (descriptor, oneof) = (self.message.descriptor(), self.message.oneof());
        let mut object = serializer.serialize_map(None)?;
        for &index in descriptor.alphabetical {
            let name = descriptor.fields[index];
            let in_oneof = || oneof.filter(|(set, _)| *set == name).map(|(_, value)| value);
            if let Some(value) = self.message.value(index).or_else(in_oneof)
                && !self.omitted.contains(&name)
            {
                object.serialize_entry(name, &Field(value))?;
            }
        }
        object.end()
    }
}

struct Field<'a>(Value<'a>);

impl Serialize for Field<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Unset => serializer.serialize_none(),
            Value::Bool(flag) => serializer.serialize_bool(flag),
            Value::U32(number) => serializer.serialize_u32(number),
            Value::U64(number) => serializer.collect_str(&number),
            Value::I64(number) => serializer.collect_str(&number),
            Value::String(text) | Value::Enum(text) => serializer.serialize_str(text),
            Value::Bytes(bytes) => serializer.collect_str(&Base64Display::new(bytes, &BASE64)),
            Value::Map(map) => serializer.collect_map(map.iter().collect::<BTreeMap<_, _>>()),
            Value::Message(message) => Object { message, omitted: &[] }.serialize(serializer),
            Value::List(list) => serializer.collect_seq((0..).map_while(|index| list.element(index)).map(Field)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use coterie_proto::v1;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_group_has_the_documented_shape() {
        let group = v1::Group {
            name: "g".to_owned(),
            partition_group: "data".to_owned(),
            term: u64::MAX,
            leader: 4,
            members: vec![v1::Member {
                id: 4,
                metadata: HashMap::from([("k".to_owned(), "v".to_owned())]),
                zone: "a".to_owned(),
                presence: v1::Presence::Stream.into(),
                sidecar: "member-1".to_owned(),
                joined_revision: 4,
                joined_ms: 1,
                leader: true,
                candidate: true,
                suspension: String::new(),
            }],
            config: Some(v1::GroupConfig { release_timeout_ms: Some(5_000), max_members: Some(10) }),
            config_revision: 3,
            revision: 9,
            releasing: false,
            consistency: v1::Consistency::Linearizable.into(),
            stale_ms: 0,
            next_page: String::new(),
            continues: false,
        };
        let expected = json!({
            "name": "g", "partition_group": "data", "term": "18446744073709551615", "leader": "4", "releasing": false,
            "members": [{
                "id": "4", "metadata": {"k": "v"}, "zone": "a", "presence": "stream", "sidecar": "member-1",
                "joined_revision": "4", "joined_ms": "1", "leader": true, "candidate": true, "suspension": "",
            }],
            "config": {"release_timeout_ms": "5000", "max_members": 10},
            "config_revision": "3", "revision": "9", "consistency": "linearizable", "stale_ms": "0",
            "next_page": "", "continues": false,
        });
        assert_eq!(message(&group, &[]), expected.to_string());
    }

    #[test]
    fn an_unset_reply_is_null_and_an_empty_reply_is_an_empty_string() {
        let json =
            |reply: Option<&'static str>| message(&v1::SendResponse { member: 7, reply: reply.map(Into::into) }, &[]);
        assert_eq!(json(None), r#"{"member":"7","reply":null}"#);
        assert_eq!(json(Some("")), r#"{"member":"7","reply":""}"#);
        assert_eq!(json(Some("hi")), r#"{"member":"7","reply":"aGk="}"#);
    }
}
