//! Reads JSON into messages. Any field may be missing, a number may be quoted or not, and an unknown field is an error.
//! An error names the field, the cause and the fix.

use std::collections::HashMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use coterie_core::numbers;
use coterie_proto::reflect::{self, ListSlot, Reflect, Slot};
use serde::de::{self, Deserialize as _, DeserializeSeed, Deserializer, VariantAccess as _, Visitor};
use serde_json::Value;
use serde_path_to_error::{Path, Segment, Track};

/// The error of [`number`], which [`explain_value`] recognizes.
const NOT_A_NUMBER: &str = "expected a whole number";
/// What a signed field takes.
pub const SIGNED_NUMBER: &str = "a whole number of 64 bits, such as 3 or -3";
/// Numbers that may also be the word `all`, which leaves them unset.
const MAY_BE_ALL: [&str; 2] = ["permits", "of"];
/// The longest list that is read. It exceeds what any request allows. A body of `{}` items would take 50 times its size.
const LIST_ITEMS_MAX: usize = 2 * coterie_core::limits::SHARDS_MAX as usize;
/// How many characters of a wrong value an error repeats.
const QUOTED_CHARS_MAX: usize = 60;
/// Optional fields that reject `null`, which a bug can produce, because without them a request does more. For other optional
/// fields, and for enums, `null` means "not set".
const NOT_NULLABLE: [&str; 9] = [
    "release_timeout_ms",
    "if_term",
    "if_config_revision",
    "if_revision",
    "if_value",
    "if_text",
    "min",
    "max",
    "ttl_ms",
];

/// Reads a JSON object into those fields of a message that `allowed` lists, and returns the names of the fields that
/// were present. Empty input counts as `{}`.
///
/// # Errors
/// The cause and the fix, with the field or the position in the text.
pub fn fields(
    json: &[u8],
    message: &mut dyn Reflect,
    allowed: &'static [&'static str],
) -> Result<Vec<&'static str>, String> {
    parse(json, ObjectReader { message, allowed })
}

/// Reads a JSON object into a field that is a map or a message.
///
/// # Errors
/// As [`fields`].
pub fn field(json: &[u8], slot: Slot<'_>) -> Result<(), String> {
    parse(json, SlotReader(slot))
}

fn parse<'de, S: DeserializeSeed<'de>>(bytes: &'de [u8], reader: S) -> Result<S::Value, String> {
    let text = str::from_utf8(bytes)
        .map_err(|error| format!("is not UTF-8 at byte {}; send it as UTF-8", error.valid_up_to()))?;
    // Windows tools write a byte order mark, and RFC 8259 lets a parser ignore it.
    let text = text.trim_start_matches('\u{feff}');
    let text = if text.trim_ascii().is_empty() { "{}" } else { text };
    if !text.trim_start().starts_with('{') {
        return Err("is not a JSON object, such as `{}`".to_owned());
    }
    let (mut deserializer, mut track) = (serde_json::Deserializer::from_str(text), Track::new());
    match reader.deserialize(serde_path_to_error::Deserializer::new(&mut deserializer, &mut track)) {
        Ok(parsed) => deserializer.end().map(|()| parsed).map_err(|error| explain_syntax(text, &error)),
        Err(error) => Err(match serde_json::from_str(text) {
            Ok(document) => explain_value(&document, &track.path(), &error),
            Err(syntax) => explain_syntax(text, &syntax),
        }),
    }
}

fn explain_syntax(text: &str, error: &serde_json::Error) -> String {
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let found = line.get(error.column().saturating_sub(1)..).and_then(|rest| rest.chars().next());
    let fix = match found {
        _ if error.is_eof() => "close every string, `{` and `[`".to_owned(),
        Some('/' | '#') => "remove the comment".to_owned(),
        Some(found) if !found.is_ascii_graphic() && !found.is_alphanumeric() => {
            format!("replace or remove the character U+{:04X} there", u32::from(found))
        }
        _ if error.to_string().starts_with("trailing") => "remove that".to_owned(),
        _ => "write JSON such as {\"name\": \"text\", \"time_ms\": 5000, \"flag\": true}".to_owned(),
    };
    format!("{error}; {fix}")
}

fn explain_value(document: &Value, path: &Path, error: &serde_json::Error) -> String {
    let message = error.to_string();
    let cause = message.rsplit_once(" at line ").map_or(&*message, |(cause, _)| cause);
    if path.iter().next().is_none() || cause.starts_with("unknown field") {
        return message;
    }
    let value = path.iter().fold(document, |value, segment| match segment {
        Segment::Map { key } | Segment::Enum { variant: key } => &value[key],
        Segment::Seq { index } => &value[index],
        Segment::Unknown => value,
    });
    let shown: String = value.to_string().chars().take(QUOTED_CHARS_MAX).collect();
    let fix = match cause.rsplit_once(", expected ").map(|(_, expected)| expected) {
        None if cause == NOT_A_NUMBER => numbers::advice(&path.to_string(), value.as_str().unwrap_or(&shown)),
        None => return format!("{path}: {cause}"),
        Some("a boolean") => "give true or false, without quotes".to_owned(),
        Some("a string") if value.is_number() || value.is_boolean() => format!("put it in quotes: \"{shown}\""),
        Some("base64") if path.to_string().starts_with("changes[") => "give base64, or use `text`".to_owned(),
        Some("base64") if path.to_string().starts_with("conditions[") => "give base64, or use `if_text`".to_owned(),
        Some(expected) => format!("give {expected}"),
    };
    format!("{path}: is {shown}; {fix}")
}

/// Reads bytes. Its errors do not ask for a string, because digits in quotes can be valid base64 of other bytes.
struct Base64Reader;

impl Visitor<'_> for Base64Reader {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("base64")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        BASE64.decode(text).map_err(|_| E::invalid_value(de::Unexpected::Other("text"), &self))
    }
}

/// Reads an object into a message.
struct ObjectReader<'a> {
    message: &'a mut dyn Reflect,
    allowed: &'static [&'static str],
}

impl ObjectReader<'_> {
    fn field(&mut self, name: &str) -> FieldReader<'_> {
        let index = self.message.descriptor().index_of(name).expect("routes list only fields of their message");
        FieldReader { message: self.message, index }
    }
}

impl<'de> DeserializeSeed<'de> for ObjectReader<'_> {
    type Value = Vec<&'static str>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_struct("", self.allowed, self)
    }
}

impl<'de> Visitor<'de> for ObjectReader<'_> {
    type Value = Vec<&'static str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object, such as {}")
    }

    fn visit_map<A: de::MapAccess<'de>>(mut self, mut object: A) -> Result<Self::Value, A::Error> {
        let (mut present, mut unset) = (Vec::new(), Vec::new());
        while let Some(key) = object.next_key::<String>()? {
            let name = self.allowed.iter().find(|name| **name == key);
            let name = *name.ok_or_else(|| de::Error::unknown_field(&key, self.allowed))?;
            if present.contains(&name) {
                return Err(de::Error::duplicate_field(name));
            }
            present.push(name);
            if !MAY_BE_ALL.contains(&name) {
                object.next_value_seed(self.field(name))?;
            } else if object.next_value_seed(AllOrNumber(self.field(name)))? {
                unset.push(name);
            }
        }
        present.retain(|name| !unset.contains(name));
        Ok(present)
    }

    /// A nested message may also be an array of its fields in order. Some encoders write an empty object as `[]`.
    fn visit_seq<A: de::SeqAccess<'de>>(mut self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut present = Vec::new();
        for name in self.allowed {
            present.extend(array.next_element_seed(self.field(name))?.map(|()| *name));
        }
        Ok(present)
    }
}

/// Reads the value of one field, or `null` where the field allows it.
struct FieldReader<'a> {
    message: &'a mut dyn Reflect,
    index: usize,
}

impl<'de> DeserializeSeed<'de> for FieldReader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let is_optional =
            matches!(self.message.value(self.index), Some(reflect::Value::Unset | reflect::Value::Enum(_)));
        if is_optional && !NOT_NULLABLE.contains(&self.message.descriptor().fields[self.index]) {
            deserializer.deserialize_option(self)
        } else {
            self.visit_some(deserializer)
        }
    }
}

impl<'de> Visitor<'de> for FieldReader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value or null")
    }

    fn visit_none<E: de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        SlotReader(self.message.slot(self.index)).deserialize(deserializer)
    }
}

/// Reads a number into its field, or the word `all`. Returns whether it was that word.
struct AllOrNumber<'a>(FieldReader<'a>);

impl<'de> DeserializeSeed<'de> for AllOrNumber<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(word) if word.trim().eq_ignore_ascii_case("all") => Ok(true),
            value => self.0.deserialize(value).map(|()| false).map_err(de::Error::custom),
        }
    }
}

/// Reads an array into a repeated field.
struct ListReader<'a>(&'a mut dyn ListSlot);

impl<'de> Visitor<'de> for ListReader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array, such as []")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        for _ in 0..=LIST_ITEMS_MAX {
            if array.next_element_seed(ListReader(&mut *self.0))?.is_none() {
                return Ok(());
            }
        }
        Err(de::Error::custom(format_args!("has more than {LIST_ITEMS_MAX} items; send fewer")))
    }
}

/// Reads the next element.
impl<'de> DeserializeSeed<'de> for ListReader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        SlotReader(self.0.append()).deserialize(deserializer)
    }
}

/// Reads a value of the type that its slot has.
struct SlotReader<'a>(Slot<'a>);

impl<'de> DeserializeSeed<'de> for SlotReader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        match self.0 {
            Slot::Bool(field) => *field = bool::deserialize(deserializer)?,
            Slot::U32(field) => *field = number(deserializer)?,
            Slot::U64(field) => *field = number(deserializer)?,
            Slot::I64(field) => *field = signed_number(deserializer)?,
            Slot::List(list) => deserializer.deserialize_seq(ListReader(list))?,
            Slot::String(field) => *field = String::deserialize(deserializer)?,
            Slot::Bytes(field) => *field = deserializer.deserialize_str(Base64Reader)?.into(),
            Slot::Enum(field, words) => *field = deserializer.deserialize_enum("", words, EnumReader(words))?,
            Slot::Map(field) => *field = deserializer.deserialize_map(StringMapReader)?,
            Slot::Message(message) => {
                ObjectReader { allowed: message.descriptor().fields, message }.deserialize(deserializer)?;
            }
        }
        Ok(())
    }
}

/// Reads a whole number from a JSON number or a decimal string.
fn number<'de, D: Deserializer<'de>, T: TryFrom<u64>>(deserializer: D) -> Result<T, D::Error> {
    let number = match Value::deserialize(deserializer)? {
        Value::String(text) => text.parse().ok(),
        other => other.as_u64(),
    };
    number.and_then(|number| T::try_from(number).ok()).ok_or_else(|| de::Error::custom(NOT_A_NUMBER))
}

fn signed_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    let number = match Value::deserialize(deserializer)? {
        Value::String(text) => text.parse().ok(),
        other => other.as_i64(),
    };
    number.ok_or_else(|| de::Error::custom(format_args!("invalid value, expected {SIGNED_NUMBER}")))
}

/// Returns the number of an enum's word. A request cannot name `unspecified`.
pub fn enum_number(words: &[&str], word: &str) -> Option<i32> {
    words.iter().zip(0..).skip(1).find_map(|(known, number)| (*known == word).then_some(number))
}

/// Reads one of an enum's words.
struct EnumReader(&'static [&'static str]);

impl<'de> Visitor<'de> for EnumReader {
    type Value = i32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "one of {}", self.0[1..].join(", "))
    }

    fn visit_enum<A: de::EnumAccess<'de>>(self, access: A) -> Result<i32, A::Error> {
        let (word, variant) = access.variant::<String>()?;
        let number = enum_number(self.0, &word).ok_or_else(|| de::Error::unknown_variant(&word, &self.0[1..]))?;
        variant.unit_variant().map(|()| number)
    }
}

/// Reads an object of strings, and rejects a key that occurs twice.
struct StringMapReader;

impl<'de> Visitor<'de> for StringMapReader {
    type Value = HashMap<String, String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of strings")
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut map = HashMap::new();
        while let Some((key, value)) = object.next_entry::<String, String>()? {
            if map.contains_key(&key) {
                return Err(de::Error::custom(format_args!("`{key}` is given twice")));
            }
            map.insert(key, value);
        }
        Ok(map)
    }
}

#[cfg(test)]
mod tests {
    use coterie_proto::v1::{
        AcquireRequest, ConfigureGroupRequest, CreateGroupRequest, DeadRequest, FailRequest, GroupConfig, JoinRequest,
        PromoteRequest, ReleaseRequest, RenewLockRequest, SetCandidateRequest, SetMetadataRequest, StatusRequest,
        StepDownRequest,
    };
    use proptest::prelude::*;

    use super::*;

    fn read<T: Reflect + Default>(json: impl AsRef<[u8]>) -> Result<T, String> {
        let mut message = T::default();
        let allowed = message.descriptor().fields;
        fields(json.as_ref(), &mut message, allowed).map(|_| message)
    }

    fn error<T: Reflect + Default + fmt::Debug>(json: &str) -> String {
        read::<T>(json).unwrap_err()
    }

    #[test]
    fn an_array_and_a_repeated_key_are_rejected() {
        assert_eq!(error::<JoinRequest>(r#"[{"z":"1"},"zone","6000"]"#), "is not a JSON object, such as `{}`");
        let twice = error::<JoinRequest>(r#"{"metadata":{"a":"1","a":"2"}}"#);
        assert!(twice.starts_with("metadata: `a` is given twice"), "{twice}");
        assert!(error::<SetMetadataRequest>(r#"{"metadata":{"a":"1","a":"2"}}"#).contains("given twice"));
        assert!(error::<JoinRequest>(r#"{"zone":"a","zone":"b"}"#).starts_with("duplicate field `zone`"));
    }

    #[test]
    fn a_number_may_be_quoted_or_not() {
        for json in [r#"{"ttl_ms":"9000"}"#, r#"{"ttl_ms":9000}"#] {
            assert_eq!(read::<JoinRequest>(json).unwrap().ttl_ms, 9_000);
        }
        let create: CreateGroupRequest =
            read(r#"{"config":{"max_members":"3"},"replication":{"backups":null}}"#).unwrap();
        assert_eq!(create.config.unwrap().max_members, Some(3));
        assert_eq!(create.replication.unwrap().backups, None);
    }

    #[test]
    fn an_error_names_the_field_and_the_fix() {
        for (json, ending) in [
            (r#"{"ttl_ms":"5s"}"#, r#"ttl_ms: is "5s"; give milliseconds without a unit: 5000"#),
            (r#"{"metadata":{"port":80}}"#, r#"metadata.port: is 80; put it in quotes: "80""#),
            (r#"{"candidate":"true"}"#, r#"candidate: is "true"; give true or false, without quotes"#),
            ("{\"zone\":\u{a0}\"a\"}", "line 1 column 9; replace or remove the character U+00A0 there"),
            ("{“zone”: 1}", "the character U+201C there"),
            ("{\0}\0", "the character U+0000 there"),
        ] {
            assert!(error::<JoinRequest>(json).ends_with(ending), "{}", error::<JoinRequest>(json));
        }
        assert_eq!(error::<CreateGroupRequest>(r#"{"config":3}"#), "config: is 3; give an object, such as {}");
        assert_eq!(
            error::<CreateGroupRequest>(r#"{"replication":{"mode":"fast"}}"#),
            r#"replication.mode: is "fast"; give `synchronous` or `asynchronous`"#
        );
    }

    #[test]
    fn a_byte_order_mark_is_ignored() {
        assert_eq!(read::<JoinRequest>("\u{feff}{\"ttl_ms\":1}").unwrap().ttl_ms, 1);
    }

    #[test]
    fn an_unknown_field_is_rejected_by_name() {
        let message = error::<JoinRequest>(r#"{"metadta":{}}"#);
        assert!(message.starts_with("unknown field `metadta`"), "{message}");
        let message = error::<CreateGroupRequest>(r#"{"config":{"max":1}}"#);
        assert!(message.contains("unknown field `max`"), "{message}");
        assert!(error::<StatusRequest>(r#"{"x":1}"#).contains("unknown field `x`"));
    }

    #[test]
    fn empty_input_is_an_empty_object() {
        assert!(read::<CreateGroupRequest>(" \n").unwrap().config.is_none());
        assert!(error::<CreateGroupRequest>("{").ends_with("close every string, `{` and `[`"));
    }

    #[test]
    fn s20_a_configuration_has_only_the_fields_that_were_given() {
        let request: ConfigureGroupRequest =
            read(r#"{"config":{"release_timeout_ms":"0"},"if_config_revision":"7"}"#).unwrap();
        assert_eq!((request.if_config_revision, request.if_term), (Some(7), None));
        assert_eq!(request.config, Some(GroupConfig { release_timeout_ms: Some(0), max_members: None }));
    }

    /// Reads the input as every request that has a JSON body, and returns the errors.
    fn read_all(json: &[u8]) -> Vec<String> {
        let errors = [
            read::<CreateGroupRequest>(json).err(),
            read::<ConfigureGroupRequest>(json).err(),
            read::<JoinRequest>(json).err(),
            read::<SetMetadataRequest>(json).err(),
            read::<StepDownRequest>(json).err(),
            read::<PromoteRequest>(json).err(),
            read::<SetCandidateRequest>(json).err(),
            read::<ReleaseRequest>(json).err(),
            read::<AcquireRequest>(json).err(),
            read::<RenewLockRequest>(json).err(),
            read::<FailRequest>(json).err(),
            read::<DeadRequest>(json).err(),
            read::<StatusRequest>(json).err(),
        ];
        errors.into_iter().flatten().inspect(|error| assert!(!error.is_empty())).collect()
    }

    proptest! {
        #[test]
        fn any_bytes_are_accepted_or_rejected_with_a_cause(
            bytes in proptest::collection::vec(any::<u8>(), 0..60),
            name in prop::sample::select(vec!["config", "metadata", "zone", "ttl_ms", "if_term", "term", "token", "wait_ms"]),
            value in "[0-9]{1,25}|\"[0-9+-]{0,25}\"|\\{\"[a-z_]{0,9}\": *\"?[0-9a]{0,9}\"?\\}|null|\\[*",
            cut in 0_usize..60,
        ) {
            read_all(&bytes);
            let json = format!("{{\"{name}\": {value}}}");
            read_all(json.as_bytes());
            read_all(&json.as_bytes()[..cut.min(json.len())]);
            read_all(&[json.as_bytes(), &bytes].concat());
        }

        #[test]
        fn a_number_has_the_same_value_with_and_without_quotes(number in any::<u64>()) {
            for json in [format!(r#"{{"token": {number}}}"#), format!(r#"{{"token": "{number}"}}"#)] {
                prop_assert_eq!(read::<RenewLockRequest>(json).unwrap().token, number);
            }
        }
    }

    #[test]
    fn endlessly_nested_input_is_rejected() {
        for open in ["{\"metadata\":", "{\"config\":", "{\"a\":["] {
            assert_eq!(read_all(open.repeat(100_000).as_bytes()).len(), 13);
        }
    }
}
