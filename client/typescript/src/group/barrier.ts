import { CALL, type CallOptions, checkInteger, checkOptions } from "../arguments";
import { Groups } from "../generated/methods";
import { WAIT_MS_MAX } from "../retry";
import { Scope } from "../signals";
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
    const member = await Member.join(this.connection, this.address, checkOptions(options, JOIN), {
      outlastsDrain: true,
    });

    using scope = new Scope(options.signal, member.signal);
    try {
      await this.#filled(member.id, scope.signal);
      return member;
    } catch (error) {
      await member.leave();
      throw error;
    }
  }

  /** Waits until the group has enough members, without joining. The group need not exist yet. */
  async wait(options: CallOptions = {}): Promise<void> {
    await this.#filled(undefined, checkOptions(options, CALL).signal);
  }

  async #filled(member: bigint | undefined, signal: AbortSignal | undefined): Promise<void> {
    if (this.count === 0) return;
    const request = { ...this.address, members: this.count, member, waitMs: WAIT_MS_MAX };
    await this.connection.wait(Groups.WaitForMembers, request, { signal });
  }
}
