//! `coterie completion`.

use coterie_conformance::run;

use crate::shell::{exits, sh};

#[test]
fn bash_completes_commands_and_options_but_no_hidden_command() {
    run(async {
        let complete = async |words: &str| {
            let call =
                r#"COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _coterie coterie "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}""#;
            let script =
                format!("source <(coterie completion bash); COMP_WORDS=({words}); {call}; echo ${{COMPREPLY[@]}}");
            exits(sh(&format!("bash -c '{script}'")), 0).await
        };
        assert_eq!(complete("coterie s").await, "status shards send");
        assert_eq!(complete("coterie map tr").await, "transact");
        assert_eq!(complete("coterie queue schedule set --cr").await, "--cron");
    });
}

#[test]
fn other_shells_get_a_script_and_a_closed_pipe_is_no_failure() {
    run(async {
        for shell in ["zsh", "fish", "elvish", "powershell"] {
            assert!(exits(sh(&format!("coterie completion {shell}")), 0).await.contains("if-absent"), "{shell}");
        }
        let closed = exits(sh("{ { coterie completion zsh 2>&3; echo $? >&3; } | true; } 3>&1"), 0).await;
        assert_eq!(closed, "0");
    });
}
