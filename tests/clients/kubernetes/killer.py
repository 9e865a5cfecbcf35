"""Kills the leader of a store again and again."""
import threading

from members import Members

# Seconds for which a killed member stays down.
DOWNTIME = 0.5


class Killer(threading.Thread):
    """Kills the leader at an interval and restarts it after a delay."""

    def __init__(self, members: Members, seconds: float) -> None:
        super().__init__(daemon=True)
        self.members, self.seconds = members, seconds
        self.kills, self.stopped = 0, threading.Event()
        self.failure: str | None = None

    def run(self) -> None:
        try:
            while not self.stopped.wait(self.seconds):
                self.kill_leader()
        except AssertionError as error:
            self.failure = str(error)

    def kill_leader(self) -> None:
        """Kills and restarts the leader, if there is one."""
        leader = self.members.leader()
        if leader is None:
            return
        self.members.kill(leader)
        self.kills += 1
        self.stopped.wait(DOWNTIME)
        self.members.boot(leader)
        # Otherwise the next kill would cost the majority.
        self.members.wait(leader)

    def stop(self) -> None:
        """Ends the thread once all members run again."""
        self.stopped.set()
        self.join()
