//! `coterie group`: creating, deleting and waiting.

use coterie_conformance::run;

use crate::shell::Shell;

#[test]
fn a_script_waits_until_a_group_has_its_members() {
    run(async {
        let shell = Shell::new(1).await;
        let mut waiter = shell.spawn("coterie group workers --wait-for 2");
        shell.exits(75, "coterie group workers --wait-for 1 --timeout 100ms").await;
        assert_eq!(shell.json("coterie group workers --create --json").await["name"], "workers");
        let join = async || shell.client.group("workers").join(Default::default()).await.expect("join");
        let _members = [join().await, join().await];
        assert!(waiter.line().await.contains("2 members"));
        assert_eq!(waiter.status().await, Some(0));

        shell.exits(0, "coterie group workers --delete").await;
        assert!(shell.exits(1, "coterie group list 2>&1").await.contains("`coterie groups` lists all groups"));
        shell.exits(1, "coterie group workers").await;
    });
}

#[test]
fn a_command_that_waits_reports_a_missing_sidecar() {
    run(async {
        let shell = Shell::new(1).await;
        for line in ["group g --wait-for 1", "map watch m", "queue consume g q", "queue wait g q 1"] {
            let message = shell.exits(1, &format!("coterie {line} --endpoint ./missing.sock 2>&1")).await;
            assert!(message.contains("missing.sock"), "{line}: {message}");
        }
    });
}
