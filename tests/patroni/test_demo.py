"""The program of `make patroni`."""

import signal
import subprocess
import sys
from itertools import takewhile
from pathlib import Path

import psycopg
import pytest

from inserter import connect


def test_the_printed_databases_answer_until_ctrl_c():
    command = [sys.executable, Path(__file__).with_name("demo.py")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as demo:
        try:
            lines = takewhile(lambda line: "Ctrl-C" not in line, demo.stdout)
            dsns = [line.split()[-1] for line in lines if "psql" in line]
            assert len(dsns) == 3
            for dsn in dsns:
                connect(dsn).close()
        finally:
            demo.send_signal(signal.SIGINT)

    assert demo.returncode == 0
    for dsn in dsns:
        with pytest.raises(psycopg.OperationalError):
            connect(dsn)
