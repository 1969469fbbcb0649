"""The HTTP API of the billing service. Start it with `uvicorn main:app`."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

from billing import NAME_PATTERN, ORDER, Billing, NewOrder, Order, Report, log
from fastapi import Depends, FastAPI, HTTPException, Path, Request
from fastapi.responses import JSONResponse

from coterie import Client, Error, retry

BOOKING_INTERVAL = int(os.environ.get("BOOKING_INTERVAL_MS", "1000")) / 1_000


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[dict[str, object]]:
    async with Client.from_env() as client:
        billing = Billing(client, BOOKING_INTERVAL)
        await retry(billing.group.create)

        worker = billing.group.worker()
        worker.handle("invoices", billing.write_invoice, concurrency=8, codec=ORDER)
        working = asyncio.create_task(worker.run())
        leading = asyncio.create_task(billing.group.lead(billing.keep_books))
        try:
            yield {"billing": billing, "background": (working, leading)}
        finally:
            worker.stop()
            leading.cancel()
            await asyncio.wait((working, leading))


app = FastAPI(title="Billing", lifespan=lifespan)


async def get_billing(request: Request) -> Billing:
    billing: Billing = request.state.billing
    return billing


BillingDep = Annotated[Billing, Depends(get_billing)]


@app.post("/accounts/{account}/orders", status_code=201)
async def place_order(account: Annotated[str, Path(pattern=NAME_PATTERN)], new: NewOrder, billing: BillingDep) -> Order:
    return await billing.place_order(account, new)


@app.get("/report")
async def report(billing: BillingDep) -> Report:
    return await billing.report()


@app.get("/healthz")
async def health(request: Request) -> None:
    for task in request.state.background:
        if task.done():
            log.error("the worker or the leader has ended", exc_info=task.exception())
            raise HTTPException(503)


@app.exception_handler(Error)
async def coterie_failed(_: Request, error: Error) -> JSONResponse:
    log.warning("request failed: %s", error)
    may_pass = error.retry != "never" or error.code in ("token_unknown", "stale_term")  # these two: the lock was lost
    return JSONResponse({"code": error.code}, status_code=503 if may_pass else 500)
