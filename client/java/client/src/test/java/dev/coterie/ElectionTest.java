package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.junit.Sidecar;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class ElectionTest extends SidecarFixture {
  @Test
  void s21_s23_s40_the_first_candidate_leads_and_anyone_reads_that_without_a_listener() throws Exception {
    Election election = remote.election();
    assertEquals(0, election.term());
    assertEquals(Optional.empty(), election.leader());

    group.join(JoinOptions.defaults().withCandidate(false)).get();
    LocalMember first = group.join().get();
    group.join().get();

    awaitEquals(Optional.of(first), election::leader);
    awaitEquals(OptionalLong.of(election.term()), first::guard);
  }

  @Test
  void s22_s24_s25_s27_s32_candidates_lead_alone_and_in_turn_with_rising_terms() throws Exception {
    List<LocalMember> members = List.of(group.join().get(), remote.join().get(), group.join().get());

    long previous = 0;
    for (int turn = 0; turn < 2 * members.size(); turn++) {
      LocalMember leader = members.get(turn % members.size());
      long term = remote.get().get().term();
      assertTrue(term > previous);
      awaitEquals(OptionalLong.of(term), leader::guard);
      assertTrue(members.stream().filter(LocalMember::isLeader).allMatch(leader::equals));

      var released = leader.release(term);
      assertFalse(leader.isLeader());
      released.get();
      previous = term;
    }
  }

  @Test
  void s26_a_term_listener_gets_a_higher_term_after_the_group_is_created_again() throws Exception {
    Events<Long> terms = Events.of(remote.election()::onTerm);
    group.join().get();
    long before = terms.next();

    group.delete().get();
    group.join().get();

    assertTrue(terms.next() > before);
  }

  @Test
  void s28_s39_the_future_of_a_write_with_an_older_term_fails() throws Exception {
    Election election = group.election();
    long former = election.lead(term -> term).get();
    DistributedMap<String> map = client.getMap(name);
    election.lead(term -> map.fenced(election.fence(term)).put("owner", "new").get()).get();

    assertFails("stale_term", map.fenced(election.fence(former)).put("owner", "old"));
    assertEquals("new", map.asMap().get("owner"));
  }

  @Test
  void s29_s30_s31_s33_s34_all_clients_get_each_term_and_then_its_leader() throws Exception {
    Events<Object> here = termsAndLeaders(group.election());
    Events<Object> there = termsAndLeaders(remote.election());

    List<Object> expected = new ArrayList<>();
    for (LocalMember leader : List.of(group.join().get(), remote.join().get(), group.join().get())) {
      expected.add(group.get().get().term());
      expected.add(leader);
      leader.close();
    }

    assertEquals(expected, here.next(expected.size()));
    assertEquals(expected, there.next(expected.size()));
  }

  @Test
  void d2_late_listeners_get_the_current_term_and_leader() throws Exception {
    LocalMember leader = group.join().get();

    assertEquals(List.of(group.get().get().term(), leader), termsAndLeaders(remote.election()).next(2));
  }

  @Test
  void s36_d16_a_step_down_interrupts_the_work_and_waits_until_it_has_returned() throws Exception {
    var work = new StalledWork();
    group.election().lead(work);
    long term = work.started.next();
    LocalMember successor = remote.join().get();

    remote.election().stepDown("test").get();
    assertEquals(term, work.interrupted.next());
    assertEquals(term, group.get().get().term());

    work.mayReturn.complete(null);
    awaitEquals(true, successor::isLeader);
  }

  @Test
  void s18_s38_listeners_learn_that_the_view_is_stale_and_the_membership_lost() throws Exception {
    Sidecar doomed = Sidecar.start();
    try (Coterie cutOff = connect(doomed.endpoint())) {
      DistributedGroup stale = cutOff.getGroup(name);
      LocalMember member = stale.join().get();
      awaitEquals(true, member::isLeader);
      Events<SessionState> states = Events.of(stale::onStateChange);
      Events<Leadership> leaderships = Events.of(member::onLeadership);

      doomed.close();

      assertEquals(SessionState.SUSPENDED, states.next());
      assertEquals(SessionState.SUSPENDED, stale.state());
      leaderships.subscription.ended().get();
      List<Leadership> reported = leaderships.unread();
      assertEquals(SessionState.LOST, reported.get(reported.size() - 1).session());
      assertFalse(member.isLeader());
    } finally {
      doomed.close();
    }
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void work_that_notices_the_loss_before_its_interrupt_is_restarted_too(boolean throwsOnLoss) throws Exception {
    var events = new Events<String>();
    group.election().lead(term -> {
      events.accept("started");
      while (group.election().isLeader() && !Thread.interrupted()) {
        Thread.onSpinWait();
      }
      return throwsOnLoss ? group.election().guard().orElseThrow() : term;
    }).whenComplete((result, error) -> events.accept("lead has ended"));

    for (int loss = 0; loss < 20; loss++) {
      assertEquals("started", events.next());
      sidecar.takeLead(name);
      sidecar.returnLead(name);
    }
  }

  @Test
  void a_member_that_has_released_a_future_term_can_lead_again() throws Exception {
    LocalMember member = group.join().get();
    awaitEquals(true, member::isLeader);
    long term = member.guard().orElseThrow();

    member.release(term + 1_000_000).get();
    awaitEquals(term, () -> member.guard().orElse(0));
    member.release(term).get();

    awaitEquals(term + 1, () -> member.guard().orElse(0));
  }

  private static Events<Object> termsAndLeaders(Election election) throws Exception {
    var events = new Events<Object>();
    election.onTerm(events::accept).ready().get();
    election.onElection(events::accept).ready().get();
    return events;
  }
}
