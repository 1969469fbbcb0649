// Joins the group $GROUP, and exits once it has led.
import { Client } from "@coterie/client";

async function main(): Promise<void> {
  await using client = Client.fromEnv();
  const term: bigint = await client.group(process.env.GROUP ?? "").lead(({ term }) => Promise.resolve(term));
  console.log("leads in term", term.toString());
}

void main();
