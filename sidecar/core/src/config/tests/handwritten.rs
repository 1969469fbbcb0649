//! Files and options as people type and paste them.

use super::super::{Config, Overrides, log_level};
use super::{MEMBERS, accepted, accepted_with, as_member, invalid};

#[test]
fn a_byte_order_mark_and_any_line_ending_are_read() {
    for ending in ["\n", "\r\n", "\r"] {
        assert_eq!(accepted(&format!("\u{feff}# shop\n{MEMBERS}").replace('\n', ending)), accepted(MEMBERS));
    }
}

#[test]
fn a_typing_mistake_is_rejected_with_its_key_and_its_fix() {
    for (line, problem) in [
        ("api: {port: \"3\"}", "api.port: has the string `3`; write it without quotes: 3"),
        ("security: {plaintext: 'true'}", "security.plaintext: has the string `true`; write it without quotes: true"),
        ("timing: fasst # a\u{a0}comment", "timing: `fasst` is not known; did you mean `fast`?"),
        ("api: {socket: /run/}", "api.socket: ends with a slash; give the path of a file, not of a directory"),
    ] {
        invalid(&format!("{MEMBERS}{line}\n"), &[&format!("line 14: {problem}")]);
    }
}

#[test]
fn a_hidden_character_is_named_with_its_line() {
    for (line, cause) in [
        ("timing:\u{a0}fast", "U+00A0, which looks like a space"),
        ("\u{a0}\u{a0}name: shop", "U+00A0, which looks like a space"),
        ("timing: fast\u{200b}", "the invisible character U+200B"),
        ("\u{feff}timing: fast", "the invisible character U+FEFF"),
    ] {
        let error = Config::from_yaml(&format!("{MEMBERS}{line}\n"), &Overrides::default()).expect_err(line);
        assert!(error.to_string().contains(&format!("line 14: contains {cause}")), "{error}");
    }
}

#[test]
fn a_group_name_follows_the_rule_of_the_api() {
    let file = |group| format!("{MEMBERS}application: {{group: {group}, probe: {{tcp: 'localhost:80'}}}}\n");
    accepted(&file("b\u{fc}ro"));
    let error = Config::from_yaml(&file("bu\u{308}ro"), &Overrides::default()).expect_err("not NFC").to_string();
    assert!(error.starts_with("line 14: application.group: ") && error.contains("b\u{fc}ro"), "{error}");
}

#[test]
fn an_undeclared_member_and_an_invisible_character_in_a_path_are_warned_of() {
    let warnings = |more: &str, member| accepted_with(&format!("{MEMBERS}{more}"), &as_member(member)).warnings;
    assert!(warnings("", "membr-2")[0].fix.starts_with("did you mean `member-2`?"));
    assert_eq!(warnings("data-directory: /data\u{200b}", "member-2")[0].line, Some(14));
    assert_eq!(warnings("data-directory: /\u{2764}\u{fe0f}", "member-2"), []);
    assert_eq!(warnings("data-directory: /data/", "member-2"), []);
    assert_eq!(warnings("profiles: [client]", "client-1"), []);
}

#[test]
fn allowed_hosts_and_origins_take_the_form_that_browsers_send() {
    let file =
        format!("{MEMBERS}api: {{allowed-hosts: [a], allowed-origins: ['https://App.example:443/', 'http://b:81']}}");
    let overrides = Overrides { api_allowed_hosts: Some("B, [fd00::1],".to_owned()), ..Overrides::default() };
    let config = accepted_with(&file, &overrides);
    assert_eq!(config.api_allowed_hosts, ["b", "[fd00::1]"]);
    assert_eq!(config.api_allowed_origins, ["https://app.example", "http://b:81"]);
    let file = format!("{MEMBERS}api: {{allowed-hosts: ['a:80'], allowed-origins: [a, 'http://a/page']}}");
    assert_eq!(Config::from_yaml(&file, &Overrides::default()).expect_err("all are wrong").problems.len(), 3);
}

#[test]
fn a_word_that_would_silence_the_log_is_no_log_level() {
    for (filter, read) in [
        ("", "info"),
        ("WARN, h2=3", "WARN,h2=3"),
        ("coterie_sidecar", "coterie_sidecar"),
        ("hyper,info", "hyper,info"),
    ] {
        assert_eq!(log_level::normalize(filter).as_deref(), Ok(read));
    }
    for filter in ["verbose", "warning", "info,openraft=loud", "=info", "info debug", "h2=3,verbose"] {
        assert!(log_level::check(filter).is_err(), "{filter}");
    }
}
