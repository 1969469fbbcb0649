"""How each method travels on an operation stream.

Each lane has streams of its own. So a renewal or a settlement never waits behind calls to an unavailable partition, and
no call waits behind one that waits for another application.
"""

from typing import Literal

Lane = Literal["calls", "settlements", "upkeep", "waits"]

METHODS: dict[str, tuple[str, Lane]] = {
    "Groups/Configure": ("configure_group", "calls"),
    "Groups/Create": ("create_group", "calls"),
    "Groups/Delete": ("delete_group", "calls"),
    "Groups/Evict": ("evict", "calls"),
    "Groups/FailShard": ("fail_shard", "settlements"),
    "Groups/Get": ("get_group", "calls"),
    "Groups/GetShards": ("get_shards", "calls"),
    "Groups/Leave": ("leave", "upkeep"),
    "Groups/List": ("list_groups", "calls"),
    "Groups/ListTerms": ("list_terms", "calls"),
    "Groups/Promote": ("promote", "calls"),
    "Groups/Release": ("release", "upkeep"),
    "Groups/ReleaseShards": ("release_shards", "settlements"),
    "Groups/Self": ("self_state", "upkeep"),
    "Groups/SelfShards": ("self_shards", "upkeep"),
    "Groups/SetCandidate": ("set_candidate", "calls"),
    "Groups/SetMetadata": ("set_metadata", "calls"),
    "Groups/StepDown": ("step_down", "calls"),
    "Groups/TakeShards": ("take_shards", "upkeep"),
    "Groups/WaitForMembers": ("wait_for_members", "waits"),
    "Locks/Acquire": ("acquire", "waits"),
    "Locks/Get": ("get_lock", "calls"),
    "Locks/ListLocks": ("list_locks", "calls"),
    "Locks/Release": ("release_lock", "upkeep"),
    "Locks/Renew": ("renew_lock", "upkeep"),
    "Maps/Add": ("add", "calls"),
    "Maps/Delete": ("delete", "calls"),
    "Maps/Drop": ("drop_map", "calls"),
    "Maps/Get": ("get", "calls"),
    "Maps/GetFenced": ("get_fenced", "calls"),
    "Maps/List": ("list", "calls"),
    "Maps/ListMaps": ("list_maps", "calls"),
    "Maps/Put": ("put", "calls"),
    "Maps/TakePermits": ("take_permits", "waits"),
    "Maps/Touch": ("touch", "calls"),
    "Maps/Transact": ("transact", "calls"),
    "Maps/WaitForNumber": ("wait_for_number", "waits"),
    "Messages/Reply": ("reply", "settlements"),
    "Messages/Send": ("send", "waits"),
    "Messages/SendToOwner": ("send_to_owner", "waits"),
    "Tasks/Ack": ("ack", "settlements"),
    "Tasks/CancelTask": ("cancel_task", "calls"),
    "Tasks/ConfigureQueue": ("configure_queue", "calls"),
    "Tasks/DeleteSchedule": ("delete_schedule", "calls"),
    "Tasks/Drain": ("drain", "upkeep"),
    "Tasks/Extend": ("extend", "settlements"),
    "Tasks/Fail": ("fail", "settlements"),
    "Tasks/Get": ("get_queue", "calls"),
    "Tasks/Heartbeat": ("heartbeat", "upkeep"),
    "Tasks/ListDead": ("list_dead", "calls"),
    "Tasks/ListQueues": ("list_queues", "calls"),
    "Tasks/ListSchedules": ("list_schedules", "calls"),
    "Tasks/ListWaiting": ("list_waiting", "calls"),
    "Tasks/Purge": ("purge", "calls"),
    "Tasks/PurgeWaiting": ("purge_waiting", "calls"),
    "Tasks/Redrive": ("redrive", "calls"),
    "Tasks/Requeue": ("requeue", "settlements"),
    "Tasks/SetExclusiveSchedule": ("set_exclusive_schedule", "calls"),
    "Tasks/SetSchedule": ("set_schedule", "calls"),
    "Tasks/Start": ("start", "settlements"),
    "Tasks/Submit": ("submit", "calls"),
    "Tasks/SubmitInSequence": ("submit_in_sequence", "calls"),
    "Tasks/Wait": ("wait_task", "waits"),
}
"""The field of `Operation` and `Result`, and the lane. A method that is missing here is a unary call."""

RESULT_FIELDS = {
    "configure_queue": "get_queue",
    "get_fenced": "get",
    "send_to_owner": "send",
    "set_exclusive_schedule": "set_schedule",
    "submit_in_sequence": "submit",
}
"""The field of `Result`, where it differs."""
