import { CALL, type CallOptions, checkBigInt, checkOptions, checkText } from "../arguments";
import { checkValue, type Value } from "../codec";
import { CoterieError } from "../errors";
import type { DirectMessage } from "../generated/messages";
import * as methods from "../generated/methods";
import { loggable } from "../json";
import { Subscription } from "../subscription";
import type { Connection } from "../transport/connection";
import { reopening } from "../transport/resume";
import type { GroupAddress } from "./member";
import { readGroup } from "./pages";

/** Half of the messages that a sidecar lets be in flight. */
const FAN_OUT_MAX = 256;

/** A received message. Its sender waits for a response, which fails with `message_unknown` if it comes too late. */
export interface Message {
  readonly value: Buffer;
  /** The key to whose owner it was sent. Empty: it was sent to a member or the leader. */
  readonly key: string;
  reply(value: Value): Promise<void>;
  /** Responds without a value. */
  ack(): Promise<void>;
}

/** What one member answered, or why it did not. */
export interface MemberReply {
  member: bigint;
  reply?: Buffer | undefined;
  error?: CoterieError;
}

/** Direct messages to the members of a group. They are neither replicated nor stored. */
export class Messages {
  /** @internal */
  constructor(
    private readonly connection: Connection,
    private readonly address: GroupAddress,
    readonly name: string,
  ) {
    checkText("name", name);
  }

  /**
   * Sends at most 1 MiB to a member, and returns the reply, or `undefined` for an acknowledgement.
   *
   * After `member_unknown`, `not_receiving` or `member_unreachable`, the message was not delivered. After any other
   * error it may have been.
   */
  async send(member: bigint, value: Value, options: CallOptions = {}): Promise<Buffer | undefined> {
    return this.#send(checkBigInt("member", member), value, options);
  }

  /** Sends to the leader, like {@link send}. If the group has none, it waits for one. */
  sendToLeader(value: Value, options: CallOptions = {}): Promise<Buffer | undefined> {
    return this.#send(undefined, value, options);
  }

  /** Sends to the owner of a key's shard, like {@link send}. It waits while the shard moves or has no owner. */
  async sendToOwner(key: string, value: Value, options: CallOptions = {}): Promise<Buffer | undefined> {
    const { connection, address } = this;
    const request = {
      ...address,
      connection: this.name,
      key: checkText("key", key),
      value: checkValue("value", value),
    };
    return (await connection.once(methods.Messages.SendToOwner, request, checkOptions(options, CALL))).reply;
  }

  /** Sends to every member, and returns each reply or error, in join order. */
  async sendToAll(value: Value, options: CallOptions = {}): Promise<MemberReply[]> {
    checkValue("value", value);
    const { members } = await readGroup(this.connection, this.address, checkOptions(options, CALL));
    const replies = members.map(({ id }): MemberReply => loggable({ member: id }));

    const unsent = replies.values();
    const sender = async (): Promise<void> => {
      for (const outcome of unsent) {
        try {
          outcome.reply = await this.#send(outcome.member, value, options);
        } catch (error) {
          if (options.signal?.aborted || !(error instanceof CoterieError)) throw error;
          outcome.error = error;
        }
      }
    };
    await Promise.all(replies.slice(0, FAN_OUT_MAX).map(sender));
    return replies;
  }

  /** Yields the messages for a member of this sidecar. It ends when the member leaves or another receiver replaces it. */
  receive(member: bigint, options: CallOptions = {}): Subscription<Message> {
    const deliveries = this.deliveries.bind(this, checkBigInt("member", member));
    const signals = [checkOptions(options, CALL).signal, this.connection.closed];
    return new Subscription<Message>(signals, async function* (signal) {
      for await (const [message] of deliveries(signal)) yield message;
    });
  }

  /** @internal Yields each message with its form on the wire. */
  async *deliveries(
    member: bigint,
    signal: AbortSignal,
    onRegistered?: () => void,
  ): AsyncGenerator<[Message, DirectMessage], void> {
    const { connection, address } = this;
    const request = { ...address, connection: this.name, member };
    const respond = async (message: bigint, value?: Value): Promise<void> => {
      await connection.once(methods.Messages.Reply, { message, value }, {});
    };

    const ends = ["member_unknown", "group_unknown"];
    for await (const item of reopening(
      connection,
      methods.Messages.Receive,
      () => request,
      signal,
      ends,
      onRegistered,
    )) {
      if (item?.response.kind === "session") return;
      if (item?.response.kind !== "message") continue;
      const { message, value, key } = item.response.message;
      yield [
        { value, key, reply: (reply) => respond(message, reply), ack: () => respond(message) },
        item.response.message,
      ];
    }
  }

  async #send(member: bigint | undefined, value: Value, options: CallOptions): Promise<Buffer | undefined> {
    const request = { ...this.address, connection: this.name, member, value: checkValue("value", value) };
    return (await this.connection.once(methods.Messages.Send, request, checkOptions(options, CALL))).reply;
  }
}
