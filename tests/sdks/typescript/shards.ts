import { type Message, type RunningShard, type Shard, shardOf, type ShardOwner, type Shards } from "@coterie/client";
import { type Call, type Calls, keep, pick } from "./call";
import { group } from "./groups";

const ownership = (shard: Shard): object => ({
  ...pick(shard, "index", "token"),
  fence: keep(shard.fence()),
  handle: keep(shard),
});
const owner = (found: ShardOwner): object => ({
  ...found,
  member: found.member?.id ?? 0,
  metadata: found.member?.metadata ?? {},
});
const owners = (found: Shards): object => ({ ...found, owners: found.owners.map(owner) });

async function work(call: Call, shard: Shard): Promise<void> {
  const { error, panics } = await call.callBack(ownership(shard), shard.signal);
  if (error !== undefined) throw panics ? (error as unknown) : new Error(error);
}

async function handle(call: Call, shard: Shard, message: Message): Promise<void> {
  const { result } = await call.callBack({ ...ownership(shard), ...pick(message, "key", "value") });
  await (typeof result === "string" ? message.reply(result) : message.ack());
}

export const shards: Calls = {
  "group.own_shards": (call, { count, name }) =>
    group(call).ownShards(count, (shard) => work(call, shard), {
      ...call.options("maxShards", "rebalanceDelayMs", "metadata", "waitForReady", "confirmTimeoutMs"),
      receivers: name ? { [name]: (shard, message) => handle(call, shard, message) } : undefined,
    }),
  "group.shards": async (call) => owners(await group(call).shards(call.options())),
  "group.owner": async (call, { key }) => owner(await group(call).owner(key, call.options())),
  "group.watch_shards": (call) => call.stream(group(call).watchShards(call.options()), owners),

  "shard.is_held": (call) => call.object<Shard>().isHeld(),
  "shard.ready": (call) => call.object<RunningShard>().ready(),
  "shard.contains": (call, { key }) => call.object<Shard>().contains(key),
  "shard.of": (_, { key, count }) => shardOf(key, count),

  "messages.send_to_owner": (call, { name, key, value }) =>
    group(call).messages(name).sendToOwner(key, value, call.options()),
};
