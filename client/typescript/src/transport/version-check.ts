// A sidecar of an earlier release would skip the fields that it does not know. Such a sidecar lacks `EndEphemeral`. A
// current one answers that call by itself if the owner has no entries.
import { ClusterInfo, Maps } from "../generated/methods";
import { encode } from "./fields";

export const VERSION_CHECK = {
  method: Maps.EndEphemeral.name,
  request: encode(Maps.EndEphemeral, { owner: "version-check" }),
};

/** Tools read the status of a cluster before its upgrade. */
export function waitsForVersionCheck(method: string): boolean {
  return method !== VERSION_CHECK.method && method !== ClusterInfo.Status.name;
}
