import { CALL, type CallOptions, checkInteger, checkOptions } from "../arguments";
import { Groups } from "../generated/methods";
import * as released from "../released";
import { WAIT_MS_MAX } from "../retry";
import { onAbort, Scope } from "../signals";
import type { Connection } from "../transport/connection";
import { type GroupAddress, JOIN, type JoinOptions, Member } from "./member";

/** Opens when a group has `count` members. */
export class Barrier {
  /** @internal */
  constructor(
    private readonly connection: Connection,
    private readonly address: GroupAddress,
    readonly count: number,
  ) {
    checkInteger("count", count, 0);
  }

  /**
   * Joins, and waits until the group has had enough members, even if some have left since.
   *
   * Cancelling leaves the group. Fails with `member_unknown` if the membership ends first.
   */
  async enter(options: JoinOptions = {}): Promise<Member> {
    const { connection, address, count } = this;
    const scope = new Scope(checkOptions(options, JOIN).signal);
    const { signal } = scope;
    let member: Member | undefined;
    try {
      const watched = count > 0 ? await released.watchEntrants(connection, address, signal) : undefined;
      member = await Member.join(connection, address, options, { outlastsDrain: true });
      const ended = member.signal;
      onAbort(
        signal,
        onAbort(ended, () => scope.abort(ended.reason)),
      );

      await (watched ? released.waitForMembers(watched, count, member.id) : this.#filled(member.id, signal));
      return member;
    } catch (error) {
      await member?.leave();
      throw error;
    } finally {
      scope.abort();
    }
  }

  /** Waits until the group has enough members, without joining. The group need not exist yet. */
  async wait(options: CallOptions = {}): Promise<void> {
    using scope = new Scope(checkOptions(options, CALL).signal);
    if (await released.isUnsupported(this.#filled(undefined, scope.signal))) {
      await released.waitForMembers(released.memberSets(this.connection, this.address, scope.signal), this.count);
    }
  }

  async #filled(member: bigint | undefined, signal: AbortSignal): Promise<void> {
    if (this.count === 0) return;
    const request = { ...this.address, members: this.count, member, waitMs: WAIT_MS_MAX };
    await this.connection.wait(Groups.WaitForMembers, request, { signal });
  }
}
