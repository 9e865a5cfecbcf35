"""Runs etcd's unmodified end-to-end tests, from the module go.etcd.io/etcd/tests/v3, with our binary as `etcd`.

Two of its suites start processes: `common` (behaviour of every deployment) and `e2e` (flags, TLS, curl, etcdctl,
membership changes, failures and recovery). Each test starts its own members and runs in its own process here, so that a
hanging test doesn't stop others. The third suite, `integration`, needs etcd's Go code in the test process.

WITHOUT has the skipped tests with the reasons. Tests that skip themselves aren't listed there: they need compiled-in fail
points, the binary of an older release, or LazyFS.
"""
import os
import re
import shutil
import subprocess

VERSION = 'v3.7.1'
MODULE = 'go.etcd.io/etcd/tests/v3'
SUITES = ['common', 'e2e']
# Timeout of a test in seconds.
LIMIT = 180

BBOLT = "opens or damages the member's bbolt file, or a data directory written by etcdutl; ours is RocksDB"
DISCOVERY = 'bootstraps through a discovery service, which is not supported (--initial-cluster lists all members)'
COMMAND = 'runs `etcd grpc-proxy` or `etcd gateway`, which are other servers'
PROXY = "partitions members through a forward proxy that only etcd's transport uses; `make faults` has partitions"
HERE = 'also fails with a real etcd in this environment'
# Skipped tests, as patterns of `go test -skip`, with the reasons.
WITHOUT = {
    'TestAuthority': "parses Go's HTTP/2 debug output (GODEBUG)",
    'TestEtcdCorruptHash': BBOLT,
    'TestPeriodicCheckDetectsCorruption': BBOLT,
    'TestCompactHashCheckDetectCorruption': BBOLT,
    'TestHTTPLivezReadyzHandler/corrupt': BBOLT,
    'TestCtlV3DefragOffline': BBOLT,
    'TestRestoreCompactionRevBump': BBOLT,
    'TestBreakConsistentIndexNewerThanSnapshot': BBOLT,
    'TestForceNewCluster_MemberCount': BBOLT,
    'TestEtctlutlMigrate': BBOLT,
    'TestCurlV3MaintenanceSnapshot': 'expects an empty snapshot in one message; ours has a page for each bucket and needs two',
    'UsingV3Discovery': DISCOVERY,
    'TestGrpcproxy': COMMAND,
    'TestGrpcProxy': COMMAND,
    'TestGateway': COMMAND,
    'TestHTTPHealthHandler/network_partitioned': PROXY,
    'TestHTTPLivezReadyzHandler/network_partitioned': PROXY,
    'TestNoMetricsMissing': 'expects metrics of bbolt and of debugging; a unit test of ours compares all names, with reasons',
    'TestBootstrapDefragFlag': 'waits for the log message of a skipped defragmentation at start, which ours never does',
    'TestEtcdPeer(Multi)?CNAuth|TestEtcdPeerNameAuth': "wait for errors of Go's TLS in the log; tests of ours cover allowed names",
    'TestV2DeprecationEnforceDefaultValue': "waits for a log field about etcd's version 2 store",
    'TestV2DeprecationNotYet': "waits for an error message of Go's flag parser; ours rejects the value with another one",
    'TestSnapshotCatchupEntriesFlag': HERE,
    'TestEtcdExampleConfig': HERE,
    'TestEtcdUnixPeers': HERE,
    'TestEtcdPeerLocalAddr': HERE,
}


def home(cache):
    return os.path.join(cache, f'etcd-tests-{VERSION}')


def prepare(cache):
    """Downloads the module with Go and builds its suites, etcdctl and etcdutl."""
    go = shutil.which('go') or '/usr/local/go/bin/go'
    if not os.path.exists(go):
        return 'go'
    done = os.path.join(home(cache), 'is-built')
    if os.path.exists(done):
        return None
    found = subprocess.run([go, 'mod', 'download', '-json', f'{MODULE}@{VERSION}'], capture_output=True, text=True)
    directory = re.search(r'"Dir": "([^"]+)"', found.stdout)
    if not directory:
        raise RuntimeError(f'the module could not be downloaded: {(found.stdout + found.stderr).strip()[-300:]}')
    source = os.path.join(home(cache), 'source')
    shutil.rmtree(source, ignore_errors=True)
    shutil.copytree(directory[1], source)
    for parent, _, files in os.walk(source):
        os.chmod(parent, 0o755)
        for file in files:
            os.chmod(os.path.join(parent, file), 0o644)
    # In etcd's repository, sibling modules are replaced by directories; here they are downloaded, too.
    with open(os.path.join(source, 'go.mod')) as file:
        siblings = re.findall(r'^\s+(\S+) => \.\./', file.read(), re.M)
    print(f"==> building etcd's end-to-end tests {VERSION} (2 minutes)", flush=True)
    tools = os.path.join(home(cache), 'bin')
    steps = [['mod', 'edit', *(f'-dropreplace={name}' for name in siblings)]]
    steps += [['test', '-mod=mod', '-c', '-tags', 'e2e', '-o', os.path.join(home(cache), f'{suite}.test'), f'./{suite}']
              for suite in SUITES]
    steps += [['build', '-mod=mod', '-o', os.path.join(tools, name), f'go.etcd.io/etcd/{name}/v3']
              for name in ('etcdctl', 'etcdutl')]
    for step in steps:
        if subprocess.run([go, *step], cwd=source).returncode:
            raise RuntimeError(f'go {step[0]} failed')
    open(done, 'w').close()
    return None


def run(context):
    """Runs every test of both suites that matches the filter."""
    tools = os.path.dirname(context.binary)
    for name in ('etcdctl', 'etcdutl'):
        os.symlink(os.path.join(home(context.cache), 'bin', name), os.path.join(tools, name))
    # Tests write into their working directory and change the certificates next to it.
    source = os.path.join(context.directory, 'source')
    shutil.copytree(os.path.join(home(context.cache), 'source'), source)
    env = {name: value for name, value in os.environ.items() if not name.startswith('ETCD')}
    env['PATH'] = f'/usr/local/go/bin:{env["PATH"]}'
    skip = '|'.join(WITHOUT)
    passed, failed = 0, 0
    for suite in SUITES:
        program = os.path.join(home(context.cache), f'{suite}.test')
        place = os.path.join(source, suite)
        listed = subprocess.run([program, '-test.list', '.'], cwd=place, env=env, capture_output=True, text=True)
        for test in re.findall(r'^Test\S*$', listed.stdout, re.M):
            if context.arguments.filter not in test:
                continue
            log = os.path.join(context.directory, f'{test}.log')
            command = [program, '-test.run', f'^{test}$', '-test.skip', skip, '-test.v', '-bin-dir', tools]
            ended = run_test(command, place, env, log)
            if ended == 'PASS':
                passed += 1
                os.remove(log)
            elif ended:
                failed += 1
                print(f'{suite}: {test}: {ended}; {log}', flush=True)
        print(f'{suite}: so far {passed} passed, {failed} failed', flush=True)
    return passed, failed


def run_test(command, place, env, log):
    """Runs a test; returns PASS, a failure, or None if it was skipped."""
    with open(log, 'w') as file:
        test = subprocess.Popen(command, cwd=place, env=env, stdout=file, stderr=subprocess.STDOUT, start_new_session=True)
        try:
            test.wait(LIMIT)
        except subprocess.TimeoutExpired:
            os.killpg(test.pid, 9)
            test.wait()
            subprocess.run(['pkill', '-9', '-x', 'etcd'])
            return f'timeout after {LIMIT} s'
    with open(log, errors='replace') as file:
        results = re.findall(r'^--- (PASS|FAIL|SKIP): ', file.read(), re.M)
    if test.returncode:
        return f'exit status {test.returncode}'
    if 'PASS' in results:
        return 'PASS'
    # In WITHOUT, or skipped by itself.
    return None
