/// <reference lib="esnext.disposable" preserve="true" />
/// <reference types="node" preserve="true" />
export { Client, type ClientOptions, type ListOptions } from "./client";
export { bytesCodec, type Codec, type CodecOptions, jsonCodec, type JsonOptions, textCodec, type Value } from "./codec";
export { CoterieError, hasCode, PermanentError, type RequestId, type RetryAdvice } from "./errors";
export { type ShardOwner, shardOf, type Shards } from "./shard/owners";
export { retry, type RetryOptions, type RetryPolicy } from "./retry";

export type { CallOptions, ReadOptions, WriteOptions } from "./arguments";
export type {
  AddResponse as AddResult,
  CompleteWhen,
  Consistency,
  DeadLetter,
  Entry,
  Group as GroupInfo,
  GroupConfigInput as GroupConfig,
  Lock as LockInfo,
  MapSummary,
  Member as MemberInfo,
  MemberState as MemberEnd,
  Missed,
  OwningMember,
  Queue as QueueInfo,
  Replication,
  Schedule,
  SessionState,
  ShardFailure,
  StatusResponse as ClusterStatus,
  TermRecord,
  TransactResponse as TransactionResult,
  WaitingTask,
} from "./generated/messages";
export type { Barrier } from "./group/barrier";
export type { Group, GroupWatchOptions, Listener, ReasonOptions } from "./group/group";
export type { JoinOptions, Leadership, LeaderWork, Member } from "./group/member";
export type { MemberReply, Message, Messages } from "./group/messages";
export type { GroupEvent, LeaderChange } from "./group/watch";
export type { CreateOptions, Fence, HandleOptions } from "./handle";
export type { AcquireOptions, LeaseOptions } from "./lock/acquire";
export type { Guard, LockGuard } from "./lock/guard";
export type { Lock, ReadWriteLock, Semaphore } from "./lock/lock";
export type { Latch, RateLimit, RateLimiter } from "./map/counter";
export type { Counter, DistributedMap, MapWatchOptions, PutOptions, RunCoordinator, TouchOptions } from "./map/map";
export type { Bounds, Change, Condition, Lifetime } from "./map/transaction";
export type { MapEvent } from "./map/watch";
export type { Handler, HandlerOptions, Job } from "./queue/handler";
export type { ConsumeOptions, Queue, QueueOptions, ScheduleOptions, SubmitOptions, TypedQueue } from "./queue/queue";
export type { Submitted } from "./queue/submitted";
export type { Task } from "./queue/task";
export type { Worker, WorkerOptions } from "./queue/worker";
export type { ShardOptions } from "./shard/own";
export type { RunningShard, Shard, ShardHandler, ShardWork } from "./shard/run";
export type { Subscription } from "./subscription";
export type { Logger, RequestSpan, Tracer } from "./telemetry";
export type { Deadline } from "./validity";
