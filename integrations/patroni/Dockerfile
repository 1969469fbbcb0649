# PostgreSQL with Patroni on Coterie. The build context is the root of the repository.
FROM docker.io/library/postgres:15-bookworm
RUN apt-get update && apt-get install --yes --no-install-recommends python3-venv && rm -r /var/lib/apt/lists/*

COPY client/python /src/client/python
COPY integrations/patroni /src/integrations/patroni
RUN python3 -m venv /opt/patroni \
    && /opt/patroni/bin/pip install --no-cache-dir 'patroni[psycopg3]' /src/client/python /src/integrations/patroni

ENV PATH=/opt/patroni/bin:$PATH
USER 999
# The base image asks for SIGINT, which is meant for PostgreSQL.
STOPSIGNAL SIGTERM
ENTRYPOINT ["patroni"]
