//! Helpers for editing pod specs that are kept as JSON.

use serde_json::{Map, Value};

/// Returns the object under `key`, replacing any other value with an empty object.
pub(super) fn object<'a>(map: &'a mut Map<String, Value>, key: &str) -> &'a mut Map<String, Value> {
    let value = map.entry(key).or_insert(Value::Null);
    if !value.is_object() {
        *value = Value::Object(Map::new());
    }
    value.as_object_mut().expect("the value was just set to an object")
}

/// Returns the array under `key`, replacing any other value with an empty array.
pub(super) fn array<'a>(map: &'a mut Map<String, Value>, key: &str) -> &'a mut Vec<Value> {
    let value = map.entry(key).or_insert(Value::Null);
    if !value.is_array() {
        *value = Value::Array(Vec::new());
    }
    value.as_array_mut().expect("the value was just set to an array")
}

/// Appends an item, such as a variable, unless the list has one of its name.
pub(super) fn push_unless_named(list: &mut Vec<Value>, item: Value) {
    if list.iter().all(|own| own["name"] != item["name"]) {
        list.push(item);
    }
}

/// Returns the item of this name in a list, such as a container or a volume.
pub(super) fn named<'a>(list: &'a Value, name: &str) -> Option<&'a Value> {
    list.as_array()?.iter().find(|item| item["name"] == name)
}
