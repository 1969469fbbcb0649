import subprocess
import sys

from coterie.testing import Sidecar


def test_the_program_leads_again_after_a_loss(coterie_sidecar: Sidecar) -> None:
    with subprocess.Popen([sys.executable, "leader.py"], stdout=subprocess.PIPE, text=True) as program:
        try:
            terms = (int(line.split()[-1]) for line in program.stdout or [])
            first = next(terms)

            rival = coterie_sidecar.take_lead("my-app")
            coterie_sidecar.return_lead("my-app")

            assert next(term for term in terms if term != first) == rival + 1
        finally:
            program.kill()
