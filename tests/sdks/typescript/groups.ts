import { once } from "node:events";
import {
  CoterieError,
  type Group,
  type GroupInfo,
  hasCode,
  type LeaderWork,
  type Member,
  type Message,
  type Messages,
} from "@coterie/client";
import { type Call, type Calls, collect, failure, keep, pick } from "./call";

export const group = (call: Call): Group => call.client.group(call.args.group);
const messages = (call: Call): Messages => group(call).messages(call.args.name);
const joined = (member: Member): object => ({ id: member.id, handle: keep(member) });

function info(state: GroupInfo): object {
  const members = state.members.map((member) => pick(member, "id", "metadata", "zone", "candidate"));
  return { ...state, ...state.config, members };
}

function work(call: Call): LeaderWork<unknown> {
  return async ({ term, signal }) => {
    const { error, result } = await call.callBack({ term }, signal);
    if (error !== undefined) throw new CoterieError("callback_failed", error);
    return result;
  };
}

export const groups: Calls = {
  "client.groups": (call) => collect(call.client.groups(call.options("prefix")), info),
  "group.create": async (call) => info(await group(call).create(call.options("maxMembers", "releaseTimeoutMs"))),
  "group.get": async (call) => info(await group(call).get(call.options())),
  "group.configure": async (call) => info(await group(call).configure(call.options("maxMembers"))),
  "group.terms": (call) => group(call).terms(call.options()),
  "group.delete": (call) => group(call).delete(call.options()),
  "group.step_down": async (call) => info(await group(call).stepDown(call.options("reason"))),
  "group.promote": async (call, { member }) => info(await group(call).promote(member, call.options("reason"))),
  "group.evict": async (call, { member }) => info(await group(call).evict(member, call.options("reason"))),
  "group.set_candidate": (call, { member, candidate }) => group(call).setCandidate(member, candidate, call.options()),
  "group.join": async (call) => joined(await group(call).join(call.options("metadata", "zone", "candidate"))),
  "group.lead": (call) => group(call).lead(work(call), call.options("candidate", "confirmTimeoutMs")),
  "group.watch": (call) =>
    call.stream(group(call).watch(call.options("after")), (event) => ({ ...event, position: event.id })),
  "group.on_leader": async (call, { panics }) => {
    using listener = group(call).onLeader((change) => {
      call.send("event", change);
      if (panics) throw new Error("the callback panics");
    });
    await once(call.signal, "abort");
    call.signal.throwIfAborted();
  },

  "member.guard": (call) => call.object<Member>().guard(),
  "member.fence": (call) => {
    try {
      return keep(call.object<Member>().fence());
    } catch (error) {
      if (hasCode(error, "not_leader")) return null;
      throw error;
    }
  },
  "member.lead": (call) => call.object<Member>().lead(work(call), call.options()),
  "member.release": (call, { term }) => call.object<Member>().release(term),
  "member.set_metadata": (call, { metadata }) => call.object<Member>().setMetadata(metadata, call.options()),
  "member.leave": (call) => call.object<Member>().leave(),
  "member.ended": (call) => call.object<Member>().ended(call.options()),

  "barrier.enter": async (call, { count }) => joined(await group(call).barrier(count).enter(call.options("candidate"))),
  "barrier.wait": (call, { count }) => group(call).barrier(count).wait(call.options()),

  "messages.send": (call, { member, value }) => messages(call).send(member, value, call.options()),
  "messages.send_to_leader": (call, { value }) => messages(call).sendToLeader(value, call.options()),
  "messages.send_to_all": async (call, { value }) => {
    const replies = await messages(call).sendToAll(value, call.options());
    return replies.map(({ member, reply, error }) => (error ? { member, error: failure(error) } : { member, reply }));
  },
  "messages.receive": (call, { member }) =>
    call.stream(messages(call).receive(member, call.options()), (message) => ({
      value: message.value,
      handle: keep(message),
    })),
  "message.reply": (call, { value }) =>
    value === undefined ? call.object<Message>().ack() : call.object<Message>().reply(value),
};
