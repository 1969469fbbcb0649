//! The rule for new names: names that look the same have the same bytes.
//!
//! Names are compared and hashed as bytes, so two spellings of `ü` would be two groups with two leaders. A new name
//! must be in its [`canonical`] form. It is rejected rather than rewritten, because an older sidecar would route the
//! original bytes elsewhere. The replicated machine does not apply the rule: stored names stay valid, and Unicode
//! tables differ between releases.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use unicode_normalization::UnicodeNormalization as _;

use crate::code::{ErrorCode, Rejection};

/// Returns the name in NFC, without invisible characters, and with every kind of space as U+0020.
pub fn canonical(name: &str) -> Cow<'_, str> {
    if name.is_ascii() {
        return Cow::Borrowed(name);
    }
    let visible = name.chars().filter(|character| !is_invisible(*character));
    let composed: String =
        visible.map(|character| if is_special_space(character) { ' ' } else { character }).nfc().collect();
    Cow::Owned(composed.trim().to_owned())
}

/// Returns whether a name follows the rule.
pub fn is_canonical(name: &str) -> bool {
    canonical(name) == name
}

/// Checks a name that is not stored yet.
///
/// # Errors
/// `invalid_argument`, naming `field`, the cause and the spelling to use.
pub fn check_new(field: &str, name: &str) -> Result<(), Rejection> {
    let fixed = canonical(name);
    if fixed == name {
        return Ok(());
    }
    let cause = match hidden_character(name) {
        Some(cause) => cause,
        None if name.trim() != name => "begins or ends with a space".to_owned(),
        None => "is not in Unicode normalization form C (NFC)".to_owned(),
    };
    let fix = if fixed.is_empty() { "use visible characters".to_owned() } else { format!("use `{fixed}`") };
    Err(Rejection::new(ErrorCode::InvalidArgument, format!("{field}: `{}` {cause}; {fix}", escape(name))))
}

/// Describes the first character that is invisible or only looks like a space.
pub(crate) fn hidden_character(text: &str) -> Option<String> {
    text.chars().find_map(|character| match u32::from(character) {
        code if is_invisible(character) => Some(format!("contains the invisible character U+{code:04X}")),
        code if is_special_space(character) => Some(format!("contains U+{code:04X}, which looks like a space")),
        _ => None,
    })
}

/// Returns the rejection of a new name that looks like a stored one.
pub fn looks_like(field: &str, name: &str, stored: &str) -> Rejection {
    let message = format!(
        "{field}: `{name}` looks like the existing `{}` (percent-encoded); use those bytes, delete that {field} first, or \
         choose another name",
        escape(stored)
    );
    Rejection::new(ErrorCode::InvalidArgument, message)
}

/// Returns the name percent-encoded, which shows every byte and works in a URL.
pub fn escape(name: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    name.bytes().map(encode).collect()
}

/// Groups non-canonical names by scope and appearance. Each set also gets the canonical spelling if `is_stored` finds it.
pub fn look_alikes<Scope: Ord>(
    non_canonical: impl IntoIterator<Item = (Scope, String)>,
    is_stored: impl Fn(&Scope, &str) -> bool,
) -> impl Iterator<Item = (Scope, BTreeSet<String>)> {
    let mut sets: BTreeMap<(Scope, String), BTreeSet<String>> = BTreeMap::new();
    for (scope, name) in non_canonical {
        sets.entry((scope, canonical(&name).into_owned())).or_default().insert(name);
    }
    sets.into_iter().map(move |((scope, spelling), mut names)| {
        if is_stored(&scope, &spelling) {
            names.insert(spelling);
        }
        (scope, names)
    })
}

/// U+2800 is the blank Braille pattern.
fn is_special_space(character: char) -> bool {
    (character.is_whitespace() && !character.is_ascii()) || character == '\u{2800}'
}

/// Unicode's property `Default_Ignorable_Code_Point`, and the annotation controls U+FFF9 to U+FFFB.
fn is_invisible(character: char) -> bool {
    matches!(
        u32::from(character),
        0xAD | 0x34F | 0x61C | 0x115F..=0x1160 | 0x17B4..=0x17B5 | 0x180B..=0x180F | 0x200B..=0x200F | 0x202A..=0x202E
            | 0x2060..=0x206F | 0x3164 | 0xFE00..=0xFE0F | 0xFEFF | 0xFFA0 | 0xFFF0..=0xFFFB | 0x1BCA0..=0x1BCA3
            | 0x1D173..=0x1D17A | 0xE0000..=0xE0FFF
    )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_of_any_script_are_accepted() {
        for name in ["workers", "two words", "b\u{fc}ro", "работа", "作業（一）", "कार्य", "🚀"]
        {
            assert_eq!(check_new("group", name), Ok(()));
        }
    }

    #[test]
    fn a_rejection_shows_the_bytes_and_the_spelling_to_use() {
        for (name, message) in [
            ("bu\u{308}ro", "group: `bu%CC%88ro` is not in Unicode normalization form C (NFC); use `b\u{fc}ro`"),
            ("\u{feff}a", "group: `%EF%BB%BFa` contains the invisible character U+FEFF; use `a`"),
            ("a\u{a0}b", "group: `a%C2%A0b` contains U+00A0, which looks like a space; use `a b`"),
            ("\u{ad}", "group: `%C2%AD` contains the invisible character U+00AD; use visible characters"),
        ] {
            assert_eq!(check_new("group", name).unwrap_err().message, message);
        }
    }

    proptest! {
        #[test]
        fn the_suggested_spelling_is_accepted(name in "([u \u{308}\u{323}\u{200b}\u{a0}\u{34f}]|\\PC){0,8}") {
            prop_assert!(is_canonical(&canonical(&name)));
        }
    }
}
