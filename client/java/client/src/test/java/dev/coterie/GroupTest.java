package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.Test;

class GroupTest extends SidecarFixture {
  @Test
  void s1_the_same_name_gives_the_same_handle_and_the_same_group_for_every_client() throws Exception {
    assertSame(group, client.getGroup(name));
    assertSame(group.election(), client.getGroup(name).election());

    LocalMember member = group.join().get();

    assertEquals(List.of(member), List.copyOf(remote.members()));
    assertEquals(List.of(), List.copyOf(client.getGroup(name + "-other").members()));
  }

  @Test
  void s2_s3_s4_d1_each_join_completes_with_a_separate_committed_member() throws Exception {
    LocalMember first = group.join().get();
    LocalMember second = group.join().get();
    assertNotEquals(first, second);
    assertEquals(List.of(first.id(), second.id()), memberIds());

    first.close();

    assertEquals(List.of(second.id()), memberIds());
  }

  @Test
  void s5_s6_every_join_listener_receives_each_new_member() throws Exception {
    group.join().get();
    Events<GroupMember> one = Events.of(group::onJoin);
    Events<GroupMember> another = Events.of(group::onJoin);

    List<LocalMember> joined = List.of(remote.join().get(), group.join().get());

    assertEquals(joined, one.next(2));
    assertEquals(joined, another.next(2));
  }

  @Test
  void s6_a_listener_that_throws_or_is_closed_does_not_affect_the_others() throws Exception {
    Events<GroupMember> throwing = Events.of(events -> group.onJoin(events.andThen(member -> {
      throw new IllegalStateException("thrown by the test");
    })));
    Events<GroupMember> closed = Events.of(group::onJoin);
    Events<GroupMember> open = Events.of(group::onJoin);
    closed.subscription.close();

    List<LocalMember> joined = List.of(remote.join().get(), remote.join().get());

    assertEquals(joined, open.next(2));
    assertEquals(joined, throwing.next(2));
    assertEquals(List.of(), closed.unread());
  }

  @Test
  void s9_s10_leave_removes_the_members_of_its_handle_and_notifies_the_listeners() throws Exception {
    Set<LocalMember> own = Set.of(group.join().get(), group.join().get());
    LocalMember foreign = remote.join().get();
    Events<GroupMember> leaves = Events.of(remote::onLeave);

    group.leave().get();

    assertEquals(List.of(foreign.id()), memberIds());
    assertEquals(own, Set.copyOf(leaves.next(2)));
  }

  @Test
  void s13_s14_s15_s16_one_collection_follows_the_members_for_a_client_that_never_joined() throws Exception {
    LocalMember first = group.join().get();
    Collection<GroupMember> members = remote.members();
    assertEquals(List.of(first), List.copyOf(members));
    assertThrows(UnsupportedOperationException.class, members::clear);

    LocalMember second = group.join().get();
    awaitEquals(List.of(first, second), () -> List.copyOf(members));

    first.leave().get();
    awaitEquals(List.of(second), () -> List.copyOf(members));

    client.close();
    awaitEquals(List.of(), () -> List.copyOf(members));
  }

  @Test
  void s17_an_observer_receives_every_change_in_order() throws Exception {
    var changes = new Events<String>();
    remote.onJoin(member -> changes.accept("+" + member.id())).ready().get();
    remote.onLeave(member -> changes.accept("-" + member.id())).ready().get();

    List<String> expected = new ArrayList<>();
    for (int round = 0; round < 20; round++) {
      try (LocalMember member = group.join().get()) {
        expected.addAll(List.of("+" + member.id(), "-" + member.id()));
      }
    }

    assertEquals(expected, changes.next(expected.size()));
  }

  @Test
  void a_listener_of_a_missing_group_gets_a_member_that_stays_briefly() throws Exception {
    group.create().get();
    group.delete().get();
    Events<GroupMember> joins = Events.of(remote::onJoin);
    assertEquals(0, group.get().get().members().size());

    LocalMember brief = group.join().get();
    brief.close();

    assertEquals(brief, joins.next());
  }

  @Test
  void s17_listeners_outlast_the_deletion_of_their_group() throws Exception {
    LocalMember deleted = group.join().get();
    Events<GroupMember> joins = Events.of(remote::onJoin);
    Events<GroupMember> leaves = Events.of(remote::onLeave);

    group.delete().get();
    assertEquals(deleted, leaves.next());

    assertEquals(group.join().get(), joins.next());
  }

  @Test
  void s19_one_handle_discovers_the_leader_and_gives_it_a_task() throws Exception {
    LocalMember member = group.join(Map.of("port", "80")).get();
    group.tasks().consumer("mail").forMember(member.id()).onTask(task -> task.reply("sent"));

    GroupMember leader = remote.election().leader().orElseThrow();
    assertEquals(Map.of("port", "80"), leader.metadata());
    member.setMetadata(Map.of("port", "443")).get();
    awaitEquals(Map.of("port", "443"), leader::metadata);

    var producer = remote.tasks().producer("mail").withOptions(SubmitOptions.defaults().forMember(leader.id()));
    assertEquals("sent", producer.submit("hello").get());
  }

  @Test
  void s20_the_configuration_binds_every_client_and_options_only_their_join() throws Exception {
    GroupConfig config = GroupConfig.defaults().withMaxMembers(2);
    group.configure(config).get();

    assertFalse(remote.join(JoinOptions.defaults().withCandidate(false)).get().info().candidate());
    assertTrue(remote.join().get().info().candidate());
    assertFails("limit_reached", remote.join());
    assertEquals(config, remote.get().get().config());
  }

  @Test
  void a_listener_may_wait_for_calls_of_its_own_client() throws Exception {
    var sizes = new Events<Integer>();
    group.onLeave(member -> {
      group.join().join();
      sizes.accept(group.get().join().members().size());
    }).ready().get();

    remote.join().get().close();

    assertEquals(1, sizes.next());
  }
}
