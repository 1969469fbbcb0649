import { type Handler, type Job, PermanentError, type Queue, type Submitted, type Task } from "@coterie/client";
import { type Call, type Calls, collect, keep, pick } from "./call";
import { group } from "./groups";

const TASK = ["maxAttempts", "priority", "retentionMs", "holdMs"];
const SUBMIT = [...TASK, "key", "completeWhen", "delayMs", "member", "everyone", "sequence"];
const SCHEDULE = [...TASK, "cron", "timeZone", "intervalMs", "missed", "graceMs", "forbidOverlap"];

const queue = (call: Call): Queue => group(call).queue(call.args.name);
const submitted = (task: Submitted): object => ({ id: task.id, handle: keep(task) });

function delivery(task: Task | Job<unknown>): object {
  return {
    ...pick(
      task,
      "id",
      "value",
      "attempt",
      "attemptsUsed",
      "maxAttempts",
      "schedule",
      "dueMs",
      "sequence",
      "sequenceToken",
    ),
    fence: keep(task.fence()),
  };
}

function handler(call: Call, name: string): Handler<unknown, unknown> {
  return async (job) => {
    const { error, permanent, panics, result } = await call.callBack({ ...delivery(job), queue: name }, job.signal);
    if (error === undefined) return result;
    // The nearest thing to a panic is a thrown value that is no error.
    if (panics) throw error as unknown;
    throw permanent ? new PermanentError(error) : new Error(error);
  };
}

export const queues: Calls = {
  "client.queues": (call) => collect(call.client.queues(call.options("group")), (item) => pick(item, "name", "ready")),
  "queue.submit": async (call, { value }) => submitted(await queue(call).submit(value, call.options(...SUBMIT))),
  "queue.submitted": (call, { task }) => submitted(queue(call).submitted(task)),
  "queue.call": (call, { argument }) => queue(call).typed().call(argument, call.options("sequence")),
  "queue.get": (call) => queue(call).get(call.options()),
  "queue.configure": async (call) => void (await queue(call).configure(call.options("haltOnDeadLetter"))),
  "queue.halted_sequences": async (call) => (await queue(call).get(call.options())).haltedSequences,
  "queue.consume": (call, { count }) =>
    call.stream(queue(call).consume({ credit: count, ...call.options("member") }), (task) => ({
      ...delivery(task),
      handle: keep(task),
    })),
  "queue.dead_letters": (call) =>
    collect(queue(call).deadLetters(call.options()), ({ task, value, attempts, reason, sequence }) => ({
      id: task,
      value,
      attempts,
      reason,
      sequence,
    })),
  "queue.waiting_tasks": (call) =>
    collect(queue(call).waitingTasks(call.options()), ({ task, value, attempts, status, sequence, blocked }) => ({
      id: task,
      value,
      attempts,
      delayed: status === "delayed",
      sequence,
      blocked,
    })),
  "queue.redrive": (call, { task }) => queue(call).redrive(task ?? "all", call.options()),
  "queue.purge": (call, { task }) => queue(call).purge(task ?? "all", call.options()),
  "queue.cancel": (call, { task }) => queue(call).cancel(task, call.options()),
  "queue.purge_waiting": (call) => queue(call).purgeWaiting(call.options()),
  "queue.set_schedule": (call, { schedule, argument }) =>
    queue(call)
      .typed()
      .setSchedule(schedule, argument, call.options(...SCHEDULE)),
  "queue.delete_schedule": (call, { schedule }) => queue(call).deleteSchedule(schedule, call.options()),
  "queue.schedules": (call) => collect(queue(call).schedules(call.options())),

  "submitted.end": (call) => call.object<Submitted>().end(call.options()),
  "submitted.ends": (call) => call.object<Submitted>().ends(call.options()),

  "task.start": (call) => call.object<Task>().start(),
  "task.ack": (call) => call.object<Task>().ack(),
  "task.reply": (call, { value }) => call.object<Task>().reply(value),
  "task.fail": (call, { reason }) => call.object<Task>().fail(reason),
  "task.requeue": (call, args) => call.object<Task>().requeue(pick(args, "delayMs", "reason")),
  "task.extend": async (call, { holdMs }) => (await call.object<Task>().extend(holdMs)).remainingMs(),

  "worker.run": (call, args) => {
    const worker = group(call).worker(pick(args, "graceMs", "confirmTimeoutMs"));
    for (const name of args.queues)
      worker.handle(name, handler(call, name), { concurrency: args.count, retry: args.retry });
    return worker.run(call.options());
  },
};
