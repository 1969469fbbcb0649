import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { Client } from "@coterie/client";
import { otelTracer } from "@coterie/client/otel";
import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { PATIENCE_MS, testWithSidecar } from "./support";

const exporter = new InMemorySpanExporter();
const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
context.setGlobalContextManager(new AsyncLocalStorageContextManager());
trace.setGlobalTracerProvider(provider);
const application = provider.getTracer("application");

testWithSidecar("only the application's calls inside a span get spans", async (_, sidecar) => {
  const client = sidecar.client({ tracer: otelTracer() });
  await client.map("map").put("outside", "");
  const parent = await application.startActiveSpan("request", async (span) => {
    await assert.rejects(client.map("map").touch("missing"));
    await (await client.group("group").join()).elected();
    await client.lock("lock").acquire();
    return span.spanContext().spanId;
  });

  assert.deepEqual(
    exporter
      .getFinishedSpans()
      .map((span) => [span.name, span.parentSpanContext?.spanId, span.attributes["error.type"]]),
    [
      ["coterie.v1.Maps/Touch", parent, "entry_unknown"],
      ["coterie.v1.Groups/JoinStream", parent, undefined],
      ["coterie.v1.Locks/Acquire", parent, undefined],
    ],
  );
});

test("a request carries its span and the API token", async (t) => {
  let seen: { headers: IncomingHttpHeaders; body: Buffer } | undefined;
  const server = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
    if (headers[":path"]?.endsWith("/EndEphemeral")) return stream.respond({ "grpc-status": 0 }, { endStream: true });
    stream.once("data", (body: Buffer) => {
      seen = { headers, body };
      stream.respond({ "grpc-status": 7, "coterie-code": "forbidden", "grpc-message": "n%C3%B6" }, { endStream: true });
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());

  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await using client = new Client(endpoint, {
    tracer: otelTracer(provider),
    token: "secret\n",
    timeoutMs: PATIENCE_MS,
  });
  await assert.rejects(
    application.startActiveSpan("request", () => client.map("map").put("key", "")),
    { code: "forbidden", message: "nö" },
  );

  const span = exporter.getFinishedSpans().at(-1)?.spanContext();
  assert.equal(seen?.headers.authorization, "Bearer secret");
  assert(seen.body.includes(`00-${span?.traceId}-${span?.spanId}-01`));
});
