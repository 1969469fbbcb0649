//! The record of the default partition group.

use super::registry::{first_use, of_one_replica};
use super::*;

fn set(name: &str, is_initial: bool) -> Command {
    registry(RegistryOp::SetDefaultGroup { name: name.into(), is_initial })
}

#[test]
fn an_initial_default_replaces_no_record_and_hides_no_primitive() {
    let (mut management, _) = of_one_replica();
    management.ok(first_use("data", "workers"));
    assert_eq!(management.rejected(set("data", true)).code, ErrorCode::NotInThisVersion);
    management.ok(Command::RaiseVersion(version::DEFAULT_PARTITION_GROUP));
    assert_eq!(management.rejected(set("system", false)).code, ErrorCode::InvalidArgument);
    let delete = registry(RegistryOp::DeletePartitionGroup { name: "data".into(), force: true });
    for (command, default) in [
        (set("fast", true), None),
        (set("data", true), Some("data")),
        (set("fast", false), Some("fast")),
        (set("data", true), Some("fast")),
        (set("data", false), Some("data")),
        (delete, None),
    ] {
        management.ok(command);
        assert_eq!(management.machine.registry().default_group, default.map(Into::into));
        assert_eq!(restore(&chunks(&management.machine)).unwrap(), management.machine);
    }
}
