//! The configuration file and its rules (S82 to S114, D15, D18, D22), through `coterie-sidecar check`. `coterie-core`
//! has a unit test for each rule.

use std::process::{Child, Command, Stdio};

use coterie_cli::local::{LocalCluster, Plan, standard_groups};
use coterie_conformance::{Grpc, Wire as _, eventually, run};
use coterie_core::config::builder::{Builder, Group, Member, Profile};

/// Runs `check` on a file. Returns whether it succeeded, and its output.
fn check(text: &str) -> (bool, String) {
    let cluster = LocalCluster::prepare(&Plan::new(0)).unwrap_or_else(|error| panic!("{error}"));
    let file = cluster.home().join("file.yaml");
    std::fs::write(&file, text).expect("write the file");
    let output = Command::new(cluster.sidecar()).arg("check").arg("--config").arg(&file).output().expect("run check");
    let printed = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&printed).into_owned())
}

fn assert_accepted(text: &str) {
    let (is_accepted, printed) = check(text);
    assert!(is_accepted, "rejected:\n{printed}\n{text}");
}

/// Asserts that `check` rejects the file with a message that contains all of `words`.
fn assert_rejected(text: &str, words: &[&str]) {
    let (is_accepted, printed) = check(text);
    assert!(!is_accepted, "accepted:\n{printed}\n{text}");
    for word in words {
        assert!(printed.contains(word), "{word:?} is not in:\n{printed}");
    }
}

const MEMBERS: &str = "\
cluster:
  local-member:
    name: member-1
  members:
    member-1:
      type: persistent
      address: localhost:5001
    member-2:
      type: persistent
      address: localhost:5002
    member-3:
      type: persistent
      address: localhost:5003
";
const MANAGEMENT: &str = "\
management-group:
  type: raft
  name: system
  partitions: 1
  members:
    - member-1
    - member-2
    - member-3
";
const RAFT_DATA: &str = "\
partition-groups:
  data:
    type: raft
    partitions: 3
    members: [member-1, member-2, member-3]
";

fn concat(parts: &[&str]) -> String {
    parts.concat()
}

/// Returns a builder that is equivalent to `MEMBERS`.
fn builder() -> Builder {
    let names = ["member-1", "member-2", "member-3"];
    let builder = Builder::new().local_member("member-1");
    names
        .iter()
        .zip(5001..)
        .fold(builder, |builder, (name, port)| builder.member(Member::persistent(*name, format!("localhost:{port}"))))
}

#[test]
fn s82_s97_s98_s102_s111_s114_a_file_and_the_builder_produce_the_same_configuration() {
    let file = concat(&[MEMBERS, MANAGEMENT, RAFT_DATA]);
    assert_accepted(&file);
    let names = ["member-1", "member-2", "member-3"];
    let built =
        builder().management_group(Group::raft(names)).partition_group("data", Group::raft(names).partitions(3));
    assert_accepted(&built.to_yaml());
    let config = built.build().unwrap_or_else(|error| panic!("{error}"));
    let read = coterie_core::config::Config::from_yaml(&file, &Default::default());
    assert_eq!(read.unwrap_or_else(|error| panic!("{error}")), config);
}

#[test]
fn s82_s114_the_files_of_a_local_cluster_come_from_the_builder_and_are_accepted() {
    let cluster = LocalCluster::prepare(&Plan::new(3)).unwrap_or_else(|error| panic!("{error}"));
    for local in cluster.members() {
        assert_accepted(&std::fs::read_to_string(local.config_file()).expect("read the configuration file"));
    }
    let names: Vec<String> = cluster.members().iter().map(|local| local.name.clone()).collect();
    assert_accepted(&standard_groups(&names, builder()).to_yaml());
}

#[test]
fn s83_a_duplicate_name_is_rejected_with_its_line() {
    let twice = "  data:\n    type: raft\n    members: [member-1]\n";
    assert_rejected(&concat(&[MEMBERS, MANAGEMENT, RAFT_DATA, twice]), &["data", "line 27"]);
}

#[test]
fn s84_a_group_without_a_type_is_rejected() {
    let text =
        concat(&[MEMBERS, MANAGEMENT, "partition-groups:\n  data:\n    partitions: 3\n    members: [member-1]\n"]);
    assert_rejected(&text, &["partition-groups.data", "type", "raft"]);
}

#[test]
fn s85_the_number_of_partitions_is_bounded() {
    let text = concat(&[MEMBERS, MANAGEMENT, RAFT_DATA]).replace("partitions: 3", "partitions: 0");
    assert_rejected(&text, &["partition-groups.data.partitions", "128"]);
}

#[test]
fn s86_an_unknown_option_of_a_group_is_rejected_with_its_line() {
    let text = concat(&[MEMBERS, MANAGEMENT, RAFT_DATA, "    flavour: strong\n"]);
    assert_rejected(&text, &["flavour", "line 27"]);
}

#[test]
fn s87_a_group_without_a_name_is_rejected() {
    let text = concat(&[MEMBERS, MANAGEMENT, RAFT_DATA]).replace("  data:", "  \"\":");
    assert_rejected(&text, &["partition-groups"]);
}

#[test]
fn s93_d22_partition_groups_without_a_management_group_are_rejected_in_a_cluster_of_one() {
    let alone = "cluster:\n  local-member:\n    name: member-1\n  members:\n    member-1:\n      type: persistent\n      address: localhost:5001\n";
    assert_rejected(
        &concat(&[alone, "partition-groups:\n  data:\n    type: raft\n    members: [member-1]\n"]),
        &["management"],
    );
    // In a larger cluster, another member may configure the management group.
    assert_accepted(&concat(&[MEMBERS, RAFT_DATA]));
}

#[test]
fn s96_a_member_need_not_configure_the_management_group() {
    assert_accepted(MEMBERS);
}

#[test]
fn s105_a_raft_group_without_members_is_rejected() {
    let text = concat(&[MEMBERS, MANAGEMENT, "partition-groups:\n  data:\n    type: raft\n    partitions: 3\n"]);
    assert_rejected(&text, &["partition-groups.data", "members"]);
    let text = concat(&[MEMBERS, "management-group:\n  type: raft\n  name: system\n"]);
    assert_rejected(&text, &["management-group", "members"]);
}

#[test]
fn s107_an_ephemeral_member_in_a_raft_group_is_rejected_by_name() {
    let members = MEMBERS.replace(
        "    member-3:\n      type: persistent\n      address: localhost:5003\n",
        "    member-3:\n      type: ephemeral\n",
    );
    assert_rejected(&concat(&[&members, MANAGEMENT]), &["management-group.members", "member-3", "ephemeral"]);
}

/// Returns the example files E1 to E3 of the specification.
fn examples() -> [String; 3] {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/design/specification.md");
    let page = std::fs::read_to_string(page).expect("read the specification");
    let blocks = page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.map(str::to_owned).collect::<Vec<_>>().try_into().expect("the specification has three examples")
}

/// Three sidecars that run from one file, each as another member. Dropping this kills them.
struct RunningExample(Vec<Child>);

impl RunningExample {
    /// Starts them in the cluster's home directory. The file and the defaults decide everything else.
    fn new(text: &str, cluster: &LocalCluster) -> Self {
        let file = cluster.home().join("cluster.yaml");
        std::fs::write(&file, text).expect("write the file");
        let start = |member: &str| {
            let mut command = Command::new(cluster.sidecar());
            command.args(["run", "--local-member", member, "--config"]).arg(&file).arg("--home").arg(cluster.home());
            command.stderr(Stdio::null()).spawn().expect("start a member")
        };
        Self(["member-1", "member-2", "member-3"].map(start).into())
    }
}

impl Drop for RunningExample {
    fn drop(&mut self) {
        for process in &mut self.0 {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

#[test]
fn s80_s97_s102_s122_s129_s130_s131_the_examples_of_the_specification_boot_unchanged() {
    let [e1, e2, e3] = examples();
    let (raft, memory) = ("raft", "primary-backup");
    let expected = [
        (e1, vec![("data", memory, 32), ("system", raft, 1)]),
        (e2, vec![("data", memory, 1), ("raft", raft, 1), ("system", raft, 1)]),
        (e3, vec![("data", memory, 1), ("more-data", memory, 7), ("raft", raft, 1), ("system", raft, 1)]),
    ];
    run(async {
        for (text, expected) in expected {
            let cluster = LocalCluster::prepare(&Plan::new(0)).unwrap_or_else(|error| panic!("{error}"));
            let _running = RunningExample::new(&text, &cluster);
            for port in [7300, 7310, 7320] {
                let wire = <Grpc>::connect(&format!("http://127.0.0.1:{port}"));
                eventually(&format!("{expected:?} on port {port}"), || async {
                    let groups = wire.status().await.map_err(|failure| failure.to_string())?.partition_groups;
                    let mut found: Vec<_> =
                        groups.iter().map(|it| (it.name.as_str(), it.r#type.as_str(), it.partitions.len())).collect();
                    found.sort_unstable();
                    let is_led = groups.iter().flat_map(|it| &it.partitions).all(|it| !it.leader.is_empty());
                    if found == expected && is_led { Ok(()) } else { Err(format!("{groups:?}")) }
                })
                .await;
            }
        }
    });
}

#[test]
fn s122_s125_s129_s131_the_examples_of_the_specification_are_accepted_unchanged() {
    for example in examples() {
        assert_accepted(&example);
    }
}

#[test]
fn s123_s124_s128_s130_profiles_are_listed_and_an_unknown_one_is_rejected() {
    assert_accepted(&concat(&[MEMBERS, "profiles:\n  - consensus\n"]));
    assert_accepted(&builder().profile(Profile::Consensus).to_yaml());
    assert_rejected(&concat(&[MEMBERS, "profiles:\n  - consensus\n  - grid\n"]), &["grid", "consensus", "client"]);
}

#[test]
fn d18_client_with_consensus_is_rejected_with_both_names() {
    assert_rejected(&concat(&[MEMBERS, "profiles: [client, consensus]\n"]), &["client", "consensus"]);
    assert_rejected(&concat(&[MEMBERS, MANAGEMENT, "profiles: [client]\n"]), &["client", "member-1"]);
}

#[test]
fn d15_the_name_system_is_reserved_and_a_default_must_exist() {
    let text = concat(&[MEMBERS, MANAGEMENT, RAFT_DATA]).replace("  data:", "  system:");
    assert_rejected(&text, &["system"]);
    assert_rejected(
        &concat(&[MEMBERS, MANAGEMENT, RAFT_DATA, "default-partition-group: other\n"]),
        &["default-partition-group", "other"],
    );
}

#[test]
fn all_problems_of_a_file_are_reported_at_once_with_their_lines() {
    let text = concat(&[MEMBERS, "surprise: 1\n", MANAGEMENT, RAFT_DATA])
        .replace("type: raft\n    partitions: 3", "type: paft\n    partitions: x");
    assert_rejected(&text, &["surprise", "line 14", "paft", "partitions"]);
    assert_rejected("cluster: [", &["line"]);
    assert_rejected("", &["local-member"]);
}

#[test]
fn a_sidecar_warns_of_an_unknown_log_level_and_a_mistyped_member_and_starts() {
    use std::io::BufRead as _;
    let cluster = LocalCluster::prepare(&Plan::new(1)).expect("prepare");
    let mut command = Command::new(cluster.sidecar());
    command.args(["run", "--log", "verbose,coterie_sidecar=loud", "--local-member", "membr-1", "--config"]);
    let mut sidecar = command.arg(cluster.member(0).config_file()).stderr(Stdio::piped()).spawn().expect("spawn");
    let lines = std::io::BufReader::new(sidecar.stderr.take().expect("piped")).lines().map_while(Result::ok);
    let mut log = String::new();
    let has_started = lines.inspect(|line| log.push_str(line)).any(|line| line.contains("started"));
    sidecar.kill().and_then(|()| sidecar.wait()).expect("kill");
    assert!(
        has_started && log.contains("`verbose` is not a log level") && log.contains("did you mean `member-1`?"),
        "{log}"
    );
}
