import type { CallOptions, ReadOptions } from "../arguments";
import { hasCode } from "../errors";
import type { GetGroupRequestInput, Group, ListGroupsRequestInput, Member } from "../generated/messages";
import { Groups } from "../generated/methods";
import type { Connection } from "../transport/connection";

export const FIRST_PAGE = "first";

/** Returns a page of a group with the members of the pages that it continues. */
export function addPage(earlier: Member[], page: Group): Group {
  return page.continues ? Object.assign(page, { members: earlier.concat(page.members), continues: false }) : page;
}

/** Reads all pages of a group. */
export async function readGroup(
  connection: Connection,
  address: GetGroupRequestInput,
  options: ReadOptions,
): Promise<Group> {
  const read = (page: string): Promise<Group> =>
    connection.read(Groups.Get, { ...address, consistency: options.consistency, page }, options);

  let soFar = await read(FIRST_PAGE);
  while (soFar.nextPage) soFar = addPage(soFar.members, await read(soFar.nextPage));
  return soFar;
}

/** Yields the groups of a listing, each with all its pages. */
export async function* listGroups(
  connection: Connection,
  filter: ListGroupsRequestInput,
  options: CallOptions,
): AsyncGenerator<Group, void> {
  const listed = connection.list(Groups.List, { ...filter, paged: true }, options, (page) => [
    page.groups,
    page.nextAfter,
  ]);
  for await (const item of listed) {
    try {
      const address = { group: item.name, partitionGroup: item.partitionGroup };
      yield item.nextPage ? await readGroup(connection, address, options) : item;
    } catch (error) {
      if (!hasCode(error, "group_unknown")) throw error;
    }
  }
}
