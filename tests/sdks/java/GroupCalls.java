import dev.coterie.DistributedGroup;
import dev.coterie.Election;
import dev.coterie.GroupConfig;
import dev.coterie.GroupEvent;
import dev.coterie.GroupInfo;
import dev.coterie.JoinOptions;
import dev.coterie.LeaderWork;
import dev.coterie.LocalMember;
import dev.coterie.MemberInfo;
import dev.coterie.Message;
import java.util.Map;

/** Groups, members, barriers and messages. */
final class GroupCalls {
  private GroupCalls() {}

  static Object group(Request request) {
    DistributedGroup group = request.group();
    Election election = group.election();
    long member = request.number("member");
    String reason = request.text("reason");
    var options = JoinOptions.defaults().withZone(request.text("zone")).withCandidate(request.flag("candidate"))
        .withMetadata(request.has("metadata") ? request.get("metadata") : Map.of())
        .withConfirmTimeout(request.duration("confirm_timeout"));

    return switch (request.call()) {
      case "group.create" -> request.then(request.has("max_members")
          ? group.create(new GroupConfig(request.duration("release_timeout"), request.integer("max_members")))
          : group.create(), GroupCalls::groupInfo);
      case "group.get" -> request.then(group.get(), GroupCalls::groupInfo);
      case "group.configure" -> request.then(group.get().thenCompose(
          found -> group.configure(found.config().withMaxMembers(request.integer("max_members")))),
          GroupCalls::groupInfo);
      case "group.terms" -> request.each(
          election.terms(), term -> Map.of("term", term.term(), "leader", term.leader(), "cause", term.cause()));
      case "group.delete" -> group.delete();
      case "group.step_down" -> request.then(election.stepDown(reason), GroupCalls::groupInfo);
      case "group.promote" -> request.then(election.promote(member, reason), GroupCalls::groupInfo);
      case "group.evict" -> request.then(group.evict(member, reason), GroupCalls::groupInfo);
      case "group.set_candidate" ->
          request.then(election.setCandidate(member, request.flag("candidate")), GroupCalls::memberInfo);
      case "group.join" -> request.then(group.join(options), GroupCalls::joined);
      case "group.lead" -> election.lead(options, work(request));
      case "group.watch" -> request.follow(group.watch(request.text("after"), event -> request.emit(event(event))));
      case "group.on_leader" -> request.follow(election.onLeader(leader -> {
        request.emit(Map.of("leader", leader.member(), "term", leader.term()));
        if (request.flag("panics")) {
          throw new AssertionError("the callback panics");
        }
      }));
      case "group.own_shards", "group.shards", "group.owner", "group.watch_shards" -> ShardCalls.run(request);
      case "barrier.enter" -> request.then(group.barrier(request.integer("count")).enter(options), GroupCalls::joined);
      case "barrier.wait" -> group.barrier(request.integer("count")).opened();
      default -> throw request.unknown();
    };
  }

  static Object member(Request request) {
    LocalMember member = request.object("handle");
    return switch (request.call()) {
      case "member.guard" -> member.guard().stream().boxed().findAny().orElse(null);
      case "member.fence" -> member.fence().map(Request::keep).orElse(null);
      case "member.lead" -> member.lead(work(request));
      case "member.release" -> member.release(request.number("term"));
      case "member.set_metadata" -> request.then(member.setMetadata(request.get("metadata")), GroupCalls::memberInfo);
      case "member.leave" -> member.leave();
      case "member.ended" -> member.ended();
      default -> throw request.unknown();
    };
  }

  static Object messages(Request request) {
    DistributedGroup group = request.group();
    String name = request.text("name");
    String value = request.text("value");
    return switch (request.call()) {
      case "messages.send" -> group.messages(request.number("member")).producer(name).send(value);
      case "messages.send_to_leader" -> group.messages().producer(name).send(value);
      case "messages.send_to_owner" -> group.messages().producer(name).sendToOwner(request.text("key"), value);
      case "messages.send_to_all" -> request.each(group.messages().producer(name).sendToAll(value),
          sent -> sent.error().map(error -> Request.fields("member", sent.member(), "error", Request.failure(error)))
              .orElse(Request.fields("member", sent.member(), "reply", sent.reply())));
      case "messages.receive" -> request.follow(group.messages(request.number("member")).consumer(name)
          .onMessage(message -> request.emit(Map.of("value", message.value(), "handle", Request.keep(message)))));
      case "message.reply" -> {
        Message<String, String> message = request.object("handle");
        yield request.has("value") ? message.reply(value) : message.ack();
      }
      default -> throw request.unknown();
    };
  }

  static Object groupInfo(GroupInfo group) {
    return Map.of("name", group.name(), "term", group.term(), "leader", group.leader(), "releasing", group.releasing(),
        "members", group.members().stream().map(GroupCalls::memberInfo).toList(),
        "max_members", group.config().maxMembers(), "release_timeout_ms", group.config().releaseTimeout().toMillis());
  }

  private static Object memberInfo(MemberInfo info) {
    return Map.of("id", info.id(), "metadata", info.metadata(), "zone", info.zone(), "candidate", info.candidate());
  }

  private static Object joined(LocalMember member) {
    return Map.of("id", member.id(), "handle", Request.keep(member));
  }

  private static LeaderWork<Object> work(Request request) {
    return term -> {
      Request answer = request.callBack(Request.fields("term", term));
      if (answer.has("error")) {
        throw Request.error("callback_failed");
      }
      return answer.get("result");
    };
  }

  private static Object event(GroupEvent event) {
    GroupEvent.Change change = event.change();
    var fields = Request.fields("position", event.id(), "kind", Request.lower(change.getClass().getSimpleName()));
    if (change instanceof GroupEvent.Snapshot snapshot) {
      fields.putAll(Map.of("kind", snapshot.resync() ? "resync" : "snapshot", "group", groupInfo(snapshot.group())));
    } else if (change instanceof GroupEvent.Joined joined) {
      fields.put("member", memberInfo(joined.member()));
    } else if (change instanceof GroupEvent.Left left) {
      fields.putAll(Map.of("member", left.member(), "reason", left.reason()));
    } else if (change instanceof GroupEvent.Term term) {
      fields.put("term", term.term());
    } else if (change instanceof GroupEvent.Elected elected) {
      fields.putAll(Map.of("term", elected.term(), "leader", elected.leader()));
    } else if (change instanceof GroupEvent.Vacated vacated) {
      fields.putAll(Map.of("term", vacated.term(), "leader", vacated.leader()));
    } else if (change instanceof GroupEvent.Connection connection) {
      fields.put("state", Request.lower(connection.state()));
    }
    return fields;
  }
}
