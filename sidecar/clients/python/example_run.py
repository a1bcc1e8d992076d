from gavel import Gavel, Leadership


def work(leadership: Leadership) -> None:
    print("write with", leadership.require())


Gavel().run(work)    # waits until this replica leads, works once, and releases leadership
