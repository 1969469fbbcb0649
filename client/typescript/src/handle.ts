import { checkBigInt, checkOptions, checkText, WRITE, type WriteOptions } from "./arguments";
import type { FenceInput, ReplicationInput } from "./generated/messages";
import type { Connection } from "./transport/connection";

/** Shows a map that the writer leads a group, or holds a shard, a lock or a task. Each of those has a method `fence()`. */
export type Fence = Readonly<FenceInput & { token: bigint }>;

/** @internal Also accepts a fence that has travelled as JSON, whose IDs are decimal strings. */
export function checkFence(fence: Fence): Fence {
  checkOptions(fence, ["group", "lock", "partitionGroup", "task", "token", "shard", "queue", "sequence"], "fence");
  const revived = <T>(id: T): T | bigint => (typeof id === "string" && /^\d+$/.test(id) ? BigInt(id) : id);
  return { ...fence, task: revived(fence.task), token: checkBigInt("fence.token", revived(fence.token)) };
}

export interface HandleOptions {
  /** The partition group that stores the primitive. Default: the cluster's default. */
  partitionGroup?: string | undefined;
}

/** Replication that differs from that of a primary-backup partition group. */
export interface CreateOptions extends ReplicationInput, WriteOptions {}

export const CREATE = [...WRITE, "backups", "mode"] as const;

/** Names a primitive. A handle is cheap, and creating one sends no request. */
export abstract class Handle {
  readonly name: string;
  readonly partitionGroup: string | undefined;
  /** @internal */
  readonly connection: Connection;

  /** @internal */
  constructor(connection: Connection, name: string, options: HandleOptions = {}) {
    this.connection = connection;
    this.name = checkText("name", name);
    this.partitionGroup = checkOptions(options, ["partitionGroup"]).partitionGroup;
  }
}
