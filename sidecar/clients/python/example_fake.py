from gavel import Gavel
from gavel_fake import FakeGavel


def tick(gavel: Gavel) -> str:    # the code under test
    return "work" if gavel.is_leader() else "wait"


fake = FakeGavel()
assert tick(fake) == "wait"
fake.lead()
assert tick(fake) == "work"
