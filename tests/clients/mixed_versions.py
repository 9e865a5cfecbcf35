"""Store members of this build and of the last release in one cluster, with each version as the leader.

$TRIREME_RELEASED is the released binary. Without it, the release is built once from the history of this repository.
"""
import base64
import os
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

from members import Members, until
from run import Context

RELEASE = 'a9f7276'
REPOSITORY = Path(__file__).resolve().parents[2]
KEPT_ENTRIES = 20
# The first member leads, and the second has the other version.
LAYOUTS = ['old new new', 'old new old', 'new old old', 'new old new']


def released(cache: str) -> Path:
    return Path(os.environ.get('TRIREME_RELEASED') or f'{cache}/trireme-{RELEASE}').resolve()


def prepare(cache: str) -> str | None:
    """Builds the release unless its binary is there."""
    binary = released(cache)
    if binary.is_file():
        return None
    if os.environ.get('TRIREME_RELEASED'):
        return f'the file {binary} of TRIREME_RELEASED'
    archive = subprocess.run(['git', 'archive', RELEASE], cwd=REPOSITORY, capture_output=True, check=False)
    if archive.returncode:
        return f'commit {RELEASE} in the git history, or TRIREME_RELEASED'
    with tempfile.TemporaryDirectory(dir=cache) as source:
        subprocess.run(['tar', '-x'], cwd=source, input=archive.stdout, check=True)
        # The release's own configuration needs mold and ccache.
        shutil.copy(REPOSITORY / '.cargo/config.toml', f'{source}/.cargo')
        build = ['cargo', 'build', '--locked', '--target-dir=target', '--config=profile.dev.debug=false']
        subprocess.run(build, cwd=source, check=True)
        os.rename(f'{source}/target/debug/trireme', binary)
    return None


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Mixed(Members):
    """Members with a binary each, and the keys whose writes they have acknowledged."""

    def __init__(self, binaries: list[str], directory: str, mode: str) -> None:
        flags = [f'--snapshot-catchup-entries={KEPT_ENTRIES}', '--log-level=info']
        super().__init__(binaries[0], directory, mode, flags)
        self.binaries = binaries
        self.keys: list[str] = []

    def arguments(self, at: int) -> list[str]:
        return [self.binaries[at], 'store', *super().arguments(at)[1:]]

    def elect_first(self) -> None:
        """Transfers leadership to the first member."""
        target = self.ask('maintenance/status')['header']['member_id']

        def leads() -> bool:
            leader = self.leader()
            if leader is not None and leader != 0:
                self.ask('maintenance/transfer-leadership', {'targetID': target}, leader)
            return leader == 0
        until('the first member leads', leads)

    def exchange(self, *members: int) -> None:
        """Writes at each of these members concurrently, and reads each write back at once from each."""
        def write_and_read(key: str, pair: tuple[int, int]) -> None:
            writer, reader = pair
            self.ask('kv/put', {'key': key, 'value': key}, writer)
            found = self.ask('kv/range', {'key': key}, reader).get('kvs', [])
            assert [one['value'] for one in found] == [key], f'member {reader} misses a write at {writer}'
        pairs = list(product(members, members)) * (KEPT_ENTRIES // 2)
        keys = [encode(f'key{len(self.keys) + number:06}') for number in range(len(pairs))]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(write_and_read, keys, pairs))
        self.keys += keys

    def rejoin(self, at: int) -> None:
        """Starts a member again, and checks that all have every write exactly once."""
        self.boot(at)
        self.wait(at)
        everything = {'key': encode('key'), 'range_end': encode('kez')}
        states = [self.ask('kv/range', everything, member)['kvs'] for member in range(len(self.names))]
        assert all(state == states[0] for state in states), 'the members differ'
        assert [(one['key'], one['version']) for one in states[0]] == [(key, '1') for key in self.keys]


def writes_and_reads(cluster: Mixed) -> None:
    cluster.exchange(0, 1, 2)


def quorum_of_both_versions(cluster: Mixed) -> None:
    """Without the third member, every commit, early or not, and every read index needs both versions."""
    cluster.kill(2)
    cluster.exchange(0, 1)
    cluster.rejoin(2)


def snapshot(cluster: Mixed) -> None:
    def received() -> int:
        return Path(cluster.file('m2.log')).read_text().count('receiving snapshot')
    before = received()

    # The leader keeps entries while it still tries to send them, so each absence is twice as long as the last.
    for attempt in range(9):
        cluster.kill(1)
        for _ in range(2**attempt):
            cluster.exchange(0, 2)
        cluster.rejoin(1)
        if received() > before:
            return
    raise AssertionError('the second member got no snapshot')


def failover(cluster: Mixed) -> None:
    cluster.kill(0)
    until('another member leads', lambda: cluster.leader() is not None)
    cluster.exchange(1, 2)
    cluster.rejoin(0)


def run(context: Context) -> tuple[int, int]:
    """Runs all scenarios on each layout, with and without TLS; the first failure ends the run."""
    binaries = {'old': str(released(context.cache)), 'new': os.path.realpath(context.binary)}
    passed = 0
    for layout, mode in product(LAYOUTS, ['plain', 'tls']):
        name = '-'.join([*layout.split(), mode])
        if context.arguments.filter not in name:
            continue
        with Mixed([binaries[one] for one in layout.split()], f'{context.directory}/{name}', mode) as cluster:
            for scenario in (writes_and_reads, quorum_of_both_versions, snapshot, failover):
                print(f'{name}: {scenario.__name__}', flush=True)
                cluster.elect_first()
                scenario(cluster)
                passed += 1
    return passed, 0
