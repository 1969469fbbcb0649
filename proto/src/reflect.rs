//! Access to the fields of [`v1`] messages by name, through code that `build/reflect.rs` generates.
//!
//! The sidecar reads and writes JSON through this module, so a new field in the `.proto` needs no JSON code. The tables
//! are static: nothing is parsed or allocated at start-up. A field of a new type fails to compile until it has a
//! `ToValue` implementation here, and a `ToSlot` implementation if it is in a request.

use std::collections::HashMap;

use bytes::Bytes;

use crate::v1;

include!("generated/reflect.rs");

/// The fields of a message. A field's index is its position in the `.proto`, not its number.
#[derive(Debug)]
pub struct Descriptor {
    /// The names of the fields, by index.
    pub fields: &'static [&'static str],
    /// The indexes, sorted by field name.
    pub alphabetical: &'static [usize],
}

impl Descriptor {
    /// Returns the index of the field with this name.
    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.fields.iter().position(|field| *field == name)
    }
}

/// A message whose fields can be read and set by index.
pub trait Reflect {
    /// Returns the names of the fields.
    fn descriptor(&self) -> &'static Descriptor;

    /// Returns the value of a field, or `None` if the field is in a oneof.
    fn value(&self, index: usize) -> Option<Value<'_>>;

    /// Returns a field for writing. An optional field becomes set, with its default value.
    ///
    /// # Panics
    /// If the message is not part of any request, or the field is in a oneof.
    fn slot(&mut self, index: usize) -> Slot<'_>;

    /// Returns the name and the value of the field that is set in the message's oneof.
    fn oneof(&self) -> Option<(&'static str, Value<'_>)> {
        None
    }
}

/// The value of a field.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    /// An optional field or a message field that is not set.
    Unset,
    Bool(bool),
    U32(u32),
    U64(u64),
    I64(i64),
    String(&'a str),
    Bytes(&'a [u8]),
    /// The word of an enum value, such as `live`.
    Enum(&'static str),
    Map(&'a HashMap<String, String>),
    Message(&'a dyn Reflect),
    List(&'a dyn List),
}

/// A field to write to.
pub enum Slot<'a> {
    Bool(&'a mut bool),
    U32(&'a mut u32),
    U64(&'a mut u64),
    I64(&'a mut i64),
    String(&'a mut String),
    Bytes(&'a mut Bytes),
    /// The number of an enum value, and the enum's words by number. Number 0 is `unspecified`.
    Enum(&'a mut i32, &'static [&'static str]),
    Map(&'a mut HashMap<String, String>),
    Message(&'a mut dyn Reflect),
    List(&'a mut dyn ListSlot),
}

/// A repeated field.
pub trait List {
    /// Returns an element, or `None` past the end.
    fn element(&self, index: usize) -> Option<Value<'_>>;
}

/// A repeated field to write to.
pub trait ListSlot {
    /// Appends an element with its default value, and returns it.
    fn append(&mut self) -> Slot<'_>;
}

trait ToValue {
    fn to_value(&self) -> Value<'_>;
}

trait ToSlot {
    fn to_slot(&mut self) -> Slot<'_>;
}

macro_rules! field_types {
    ($($type:ty => $variant:ident($read:expr),)+) => {$(
        impl ToValue for $type {
            fn to_value(&self) -> Value<'_> {
                Value::$variant($read(self))
            }
        }

        impl ToSlot for $type {
            fn to_slot(&mut self) -> Slot<'_> {
                Slot::$variant(self)
            }
        }
    )+};
}

field_types! {
    bool => Bool(Clone::clone),
    u32 => U32(Clone::clone),
    u64 => U64(Clone::clone),
    i64 => I64(Clone::clone),
    String => String(String::as_str),
    Bytes => Bytes(Bytes::as_ref),
    HashMap<String, String> => Map(std::convert::identity),
}

impl<T: Reflect> ToValue for T {
    fn to_value(&self) -> Value<'_> {
        Value::Message(self)
    }
}

impl<T: Reflect> ToSlot for T {
    fn to_slot(&mut self) -> Slot<'_> {
        Slot::Message(self)
    }
}

impl<T: ToValue> ToValue for Option<T> {
    fn to_value(&self) -> Value<'_> {
        self.as_ref().map_or(Value::Unset, T::to_value)
    }
}

impl<T: ToSlot + Default> ToSlot for Option<T> {
    fn to_slot(&mut self) -> Slot<'_> {
        self.get_or_insert_default().to_slot()
    }
}

impl<T: ToValue> ToValue for Vec<T> {
    fn to_value(&self) -> Value<'_> {
        Value::List(self)
    }
}

impl<T: ToValue> List for Vec<T> {
    fn element(&self, index: usize) -> Option<Value<'_>> {
        self.get(index).map(T::to_value)
    }
}

impl<T: ToSlot + Default> ToSlot for Vec<T> {
    fn to_slot(&mut self) -> Slot<'_> {
        Slot::List(self)
    }
}

impl<T: ToSlot + Default> ListSlot for Vec<T> {
    fn append(&mut self) -> Slot<'_> {
        self.push(T::default());
        self.last_mut().expect("an element was just pushed").to_slot()
    }
}

/// Returns the word of an enum's number. An unknown number reads as `unspecified`, as it does in prost's getters.
fn enum_value(number: &i32, words: &'static [&'static str]) -> Value<'static> {
    Value::Enum(usize::try_from(*number).ok().and_then(|index| words.get(index)).unwrap_or(&words[0]))
}

fn no_slot(message: &str, index: usize) -> ! {
    panic!("field {index} of {message} is not a settable field of a request")
}
