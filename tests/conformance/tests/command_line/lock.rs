//! `coterie lock`.

use coterie_conformance::run;

use crate::shell::Shell;
use crate::{is_running, kill};

#[test]
fn a_command_runs_under_the_lock_with_its_token_and_passes_on_its_status() {
    run(async {
        let shell = Shell::new(1).await;
        let mut holder = shell.spawn("coterie lock run l -- sh -c 'echo $COTERIE_LOCK_TOKEN; read line; exit 7'");
        assert_eq!(shell.json("coterie lock get other --json").await["token"], "0");
        let token = holder.line().await;
        assert_eq!(shell.json("coterie lock get l --json").await["token"], token);
        for (status, options) in
            [(75, "--no-wait"), (75, "--timeout 50ms"), (0, "-n --skip-status 0"), (75, "-n --of 9")]
        {
            assert_eq!(shell.exits(status, &format!("coterie lock run l {options} -- echo ran")).await, "");
        }
        shell.exits(127, "coterie lock run l -- no-such-program").await;

        let mut waiter = shell.spawn("coterie lock run l -- sh -c 'echo $COTERIE_LOCK_TOKEN'");
        let impatient = shell.spawn("coterie lock run l -- echo ran");
        shell.until(r#"coterie lock get l --json | grep '"waiting": 2'"#).await;
        impatient.signal("-INT");
        assert_eq!(impatient.status().await, Some(130));
        holder.send("\n").await;
        assert_eq!(holder.status().await, Some(7));
        assert!(waiter.line().await.parse::<u64>().expect("a token") > token.parse().expect("a token"));
    });
}

#[test]
fn commands_share_a_lock_up_to_its_permits_and_get_no_token() {
    run(async {
        let shell = Shell::new(1).await;
        let script = "sh -c 'echo ${COTERIE_LOCK_TOKEN-none}; read line'";
        let mut holder =
            shell.spawn(&format!("coterie lock run outer -- coterie lock run l --permits 2 --of 3 -- {script}"));
        assert_eq!(holder.line().await, "none");
        let listed = shell.json("coterie lock list --prefix l --json").await;
        assert!(listed[0]["shares"] == 1 && listed[0]["permits"] == "2", "{listed}");
        for (status, options) in
            [(0, "--of 3"), (75, "--permits 2 --of 3"), (0, "--permits 1"), (75, ""), (2, "--of 0")]
        {
            shell.exits(status, &format!("coterie lock run l --no-wait {options} -- true")).await;
        }
    });
}

#[test]
fn a_command_and_its_daemon_are_killed_when_the_lock_is_lost() {
    run(async {
        let shell = Shell::new(1).await;
        let mut holder =
            shell.spawn(r#"coterie lock run l -- sh -c "setsid sh -c 'echo \$\$; exec sleep 600' & wait""#);
        let daemon = holder.line().await.parse().expect("a pid");
        kill("-KILL", &shell.ready["members"][0]["pid"]);
        assert_eq!(holder.status().await, Some(137));
        assert!(!is_running(daemon));
    });
}
