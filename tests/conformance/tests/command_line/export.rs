//! `coterie map export` and `import`.

use coterie_conformance::run;
use coterie_conformance::tenants::{start_tenant_cluster, tenancy};
use serde_json::Value;

use crate::shell::Shell;
use crate::terminal::Terminal;

fn expires_ms(entry: &Value) -> u64 {
    entry["expires_ms"].as_str().expect("a string").parse().expect("a number")
}

#[test]
fn a_copy_has_every_value_and_expiry_but_no_ephemeral_entry_and_no_fence() {
    run(async {
        let shell = Shell::new(1).await;
        // Control characters give the longest line.
        shell.exits(0, "head -c 1048576 /dev/zero >zeros; head -c 999 /dev/urandom >random; : >empty").await;
        shell.exits(0, "for key in zeros random empty; do coterie map put m $key <$key || exit; done").await;
        shell.exits(0, "coterie map put m hour v --ttl 1h --fence group/g/9").await;
        shell.exits(0, "coterie map put m pod v --ephemeral --ttl 1h").await;

        let notes = shell.exits(0, "coterie map export m 2>&1 >m.jsonl").await;
        for words in ["exported 4, left out 1 ephemeral", "tokens are not exported"] {
            assert!(notes.contains(words), "{notes}");
        }
        let summary = shell.exits(0, "coterie map import copy m.jsonl 2>&1").await;
        assert_eq!(summary, "imported 4, unchanged 0, expired 0, conflicting 0");

        shell.exits(0, "for key in zeros random empty; do coterie map get copy $key | cmp - $key || exit; done").await;
        assert_eq!(shell.exits(0, "coterie map list copy --keys").await, "empty\nhour\nrandom\nzeros");
        let end = expires_ms(&shell.json("coterie map get m hour --json").await);
        assert_eq!(expires_ms(&shell.json("coterie map export m --prefix h --stale | grep hour").await), end);
        assert!(expires_ms(&shell.json("coterie map get copy hour --json").await).abs_diff(end) < 60_000);
        assert_eq!(expires_ms(&shell.json("coterie map get copy empty --json").await), 0);

        let fenced = "coterie map export m --prefix h | coterie map import --overwrite --fence group/g/8";
        shell.exits(0, &format!("{fenced} copy")).await;
        assert!(shell.exits(1, &format!("{fenced} m 2>&1")).await.contains("stale_term"));
        assert!(shell.exits(0, "coterie map export m --prefix none 2>&1").await.contains("no entry was found"));
        assert!(shell.exits(3, "coterie map export cop 2>&1").await.contains("there is no map `cop`"));
        shell.exits(3, "coterie map export cop --stale").await;
        shell.exits(1, "coterie map export cop | coterie map import copy").await;
        shell.exits(1, "coterie map export m >/dev/full").await;
    });
}

#[test]
fn an_export_has_none_of_a_transaction_that_is_made_while_it_runs() {
    run(async {
        let shell = Shell::new(1).await;
        // The export blocks on its pipe within the first page.
        shell.exits(0, r#"seq 1000 2099 | sed 's/.*/{"key": "&", "text": "old"}/' | coterie map import m"#).await;
        shell.exits(0, "head -c 200000 /dev/zero | coterie map put m 1001").await;

        let change = "coterie map transact m --put 1000 new --put 2099 new </dev/null >/dev/null";
        let last = shell.exits(0, &format!("coterie map export m | (read start && {change} && grep 2099)")).await;

        assert!(last.contains(r#""text":"old""#) && !last.contains("new"), "{last}");
    });
}

#[test]
fn an_import_fails_unless_it_has_got_the_whole_export() {
    run(async {
        let shell = Shell::new(1).await;
        shell
            .exits(0, "for key in a b c; do coterie map put m $key v || exit; done; coterie map export m >whole")
            .await;

        for (input, cause) in [
            ("head -n 1 whole", "has no end mark"),
            ("head -n 4 whole", "has no end mark"),
            ("tail -n 2 whole", "start is cut off"),
            ("head -n 2 whole; cat whole", "has no end mark"),
            ("coterie map export m --partition-group missing", "it is empty"),
        ] {
            let failure = shell.exits(1, &format!("({input}) | coterie map import part 2>&1")).await;
            assert!(failure.contains(cause) && failure.contains("the import is incomplete"), "{input}: {failure}");
        }

        for (map, input, summary) in [
            ("joined", "cat whole whole", "imported 3, unchanged 3"),
            ("edited", r"sed 's/:/: /; s/$/\r/' whole", "imported 3"),
            ("unmarked", "grep key whole", "imported 3"),
            ("empty", "coterie map export m --prefix missing", "imported 0"),
        ] {
            let printed = shell.exits(0, &format!("{input} | coterie map import {map}")).await;
            assert!(printed.starts_with(summary), "{input}: {printed}");
        }
    });
}

#[test]
fn an_import_names_a_bad_line_can_be_repeated_and_overwrites_only_with_the_flag() {
    run(async {
        let shell = Shell::new(1).await;
        shell
            .exits(0, r#"seq 1100 | sed 's/.*/{"key": "&", "text": "v"}/' >good; sed '200s/text/txet/' good >bad"#)
            .await;
        let failure = shell.exits(1, "coterie map import m bad 2>&1").await;
        assert!(failure.contains("imported 199,") && failure.contains("bad: line 200: txet"), "{failure}");

        shell.exits(0, "coterie map put m 7 newer").await;
        let repeated = shell.exits(4, "coterie map import m good 2>&1").await;
        for words in ["line 7: \"7\" exists", "imported 901, unchanged 198, expired 0, conflicting 1", "--overwrite"] {
            assert!(repeated.contains(words), "{repeated}");
        }
        assert_eq!(shell.exits(0, "coterie map get m 7").await, "newer");

        shell.exits(0, "head good | coterie map import m - --overwrite && coterie map export m >before").await;
        assert_eq!(shell.json("coterie map import m good --json").await["unchanged"], "1100");
        assert_eq!(shell.exits(0, "coterie map export m | cmp - before && grep -c key before").await, "1100");
    });
}

#[test]
fn an_import_applies_the_lines_of_a_key_in_order_and_revives_no_expired_entry() {
    run(async {
        let shell = Shell::new(1).await;
        shell.exits(0, r#"seq 20 | sed 's/.*/{"key": "k", "text": "&"}/' >lines"#).await;
        shell.exits(0, r#"echo '{"key": "k", "text": "old", "expires_ms": 1000000000000}' >>lines"#).await;
        for (status, flag, value) in [(4, "", "1"), (0, "--overwrite", "20")] {
            assert!(shell.exits(status, &format!("coterie map import m lines {flag}")).await.contains("expired 1"));
            assert_eq!(shell.exits(0, "coterie map get m k").await, value);
        }

        let word = shell.exits(0, r#"echo '{"key": "colour", "value": "blue"}' | coterie map import m 2>&1"#).await;
        assert!(word.contains("warning: line 1: `value` is read as base64"), "{word}");
    });
}

#[test]
fn a_map_that_exceeds_the_commands_memory_is_exported_and_an_endless_line_is_refused() {
    const LIMIT: &str = "ulimit -d 32768";
    run(async {
        let shell = Shell::new(1).await;
        for key in 0..160 {
            shell.client.map("m").put(&key.to_string(), vec![0xff_u8; 256 * 1024]).await.expect("put");
        }
        assert_eq!(shell.exits(0, &format!("{LIMIT}; coterie map export m | wc -l")).await, "162");
        shell.exits(0, "coterie backup a.backup").await;
        assert_eq!(shell.exits(0, &format!("{LIMIT}; coterie map export m --backup a.backup | wc -l")).await, "162");

        let endless = shell.exits(1, &format!("{LIMIT}; coterie map import m /dev/zero 2>&1")).await;
        assert!(endless.contains("line 1: it has more than 8 MiB"), "{endless}");
    });
}

#[test]
fn a_touch_of_an_imported_entry_restarts_its_whole_time_to_live() {
    run(async {
        let shell = Shell::new(1).await;
        shell.exits(0, "coterie map put m login v --ttl 24h").await;
        let mut line = shell.json("coterie map export m | grep login").await;
        let end_ms = expires_ms(&line) - 23 * 3_600_000;
        line["expires_ms"] = end_ms.into();

        shell.exits(0, &format!("echo '{line}' | coterie map import copy")).await;
        assert!(expires_ms(&shell.json("coterie map get copy login --json").await).abs_diff(end_ms) < 60_000);
        let touched = shell.client.map("copy").touch("login", None).await.expect("touch");
        assert_eq!(touched.ttl.as_secs(), 24 * 3_600);
    });
}

#[test]
fn a_backup_gives_one_tenants_map_as_it_was_and_a_cut_one_gives_nothing() {
    run(async {
        let cluster = start_tenant_cluster(&[("shop", tenancy([]))]).await;
        let terminal = Terminal(&cluster, cluster.home());
        let shop = "coterie map --partition-group shop";
        for entry in ["l before v", "m kept v", "m hour v --ttl 1h", "m pod v --ephemeral", "n after v"] {
            terminal.exits(0, &format!("{shop} put {entry}")).await;
        }
        terminal.exits(0, "coterie map put m foreign v && coterie backup a.backup").await;
        terminal.prints(0, &format!("{shop} export m >live && {shop} drop m"), "exported 2").await;

        let export = format!("{shop} export m --backup a.backup");
        terminal.prints(0, &format!("{export} | cmp - live"), "left out 1 ephemeral").await;
        terminal.prints(0, &format!("{export} --prefix k | {shop} import m"), "imported 1").await;
        terminal.prints(1, "coterie map export m --backup a.backup", "data, shop each have").await;
        terminal.exits(3, "coterie map export n --backup a.backup --partition-group data").await;
        let cut = terminal.exits(1, &format!("truncate -s -1 a.backup; {export}")).await;
        assert!(cut.contains("it is cut off") && !cut.contains("kept"), "{cut}");

        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/formats/1.backup");
        let export = format!("coterie map export settings --backup '{released}' --passphrase-file /dev/stdin");
        terminal.prints(0, &format!("echo the passphrase of format 1 | {export}"), r#""text":"blue""#).await;
    });
}
