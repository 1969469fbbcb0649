"""A Django application that uses its client on import and in requests. Run by `test_runtimes.py`."""

import os
from typing import Any

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.db import connections
from django.http import HttpResponse
from django.urls import path

import coterie
from coterie import sync

NAME = os.environ["NAME"]
client, async_client = sync.Client.from_env(), coterie.Client.from_env()
client.map(NAME).put("imported", "")


def count(_: Any) -> Any:
    # Django refuses a query where it sees a running event loop. Its own connection would be shared by all
    # greenlets if gevent patches after preloading.
    with client.lock(NAME), connections.create_connection("default").cursor() as cursor:
        cursor.execute("SELECT 1")
        return HttpResponse(client.map(NAME).counter("count").add())


async def count_async(_: Any) -> Any:
    return HttpResponse(await async_client.map(NAME).counter("count").add())


urlpatterns = [path("count", count), path("count-async", count_async)]
database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], DATABASES={"default": database}, LOGGING_CONFIG=None)
wsgi, asgi = get_wsgi_application(), get_asgi_application()
