//! `coterie completion`: the scripts with which shells complete commands and options.

use clap_complete::Shell;

use crate::output;

/// Prints the script with which a shell completes the commands and options of `coterie`.
#[derive(clap::Args, Debug)]
#[command(after_long_help = HELP)]
pub struct Args {
    /// The shell.
    shell: Shell,
}

const HELP: &str = "\
To load it in every shell:
  bash  add to ~/.bashrc:                   source <(coterie completion bash)
  zsh   add to ~/.zshrc, after compinit:    source <(coterie completion zsh)
  fish  add to ~/.config/fish/config.fish:  coterie completion fish | source";

/// Runs `coterie completion` for the command tree `root`.
pub fn run(args: &Args, root: &clap::Command) -> anyhow::Result<()> {
    // The generators also offer hidden commands.
    let commands = root.get_subcommands().filter(|command| !command.is_hide_set());
    let mut visible = clap::Command::new("coterie")
        .version(env!("CARGO_PKG_VERSION"))
        .args(root.get_arguments())
        .subcommands(commands);
    // They panic if a write fails, as it does on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut visible, "coterie", &mut script);
    Ok(output::raw(&script)?)
}
