"""What is not traced. The snippet of docs/guides/traces.md checks whole traces."""

import asyncio
import contextvars
import subprocess
import sys

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import coterie
from coterie._traces import create_untraced_task


def test_the_sdk_imports_no_opentelemetry_of_its_own_accord() -> None:
    program = "import sys, coterie; assert 'opentelemetry' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)


async def test_calls_outside_a_span_and_background_calls_get_no_span(endpoints: list[str]) -> None:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    async with coterie.Client(endpoints[0], tracer_provider=provider) as traced:
        await traced.map("traces").put("key", b"value")
        with provider.get_tracer("test").start_as_current_span("application"):
            async with traced.group("traces").join() as member:
                await member.elected()
                first = member.leadership
                while member.leadership == first:
                    await asyncio.sleep(0.01)
                assert [span.name for span in exporter.get_finished_spans()] == ["coterie.v1.Groups/JoinStream"]


async def test_without_a_tracer_background_work_inherits_the_callers_context() -> None:
    tenant = contextvars.ContextVar("tenant", default="")
    tenant.set("shop")

    async def read() -> str:
        return tenant.get()

    assert await create_untraced_task(None, read()) == "shop"
