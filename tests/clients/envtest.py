"""A controller in controller-runtime's test environment, whose kube-apiserver and etcd are links to our binary."""
import os
import re
import shutil
import subprocess

HERE = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'envtest')


def program(cache):
    """Path of the compiled tests."""
    return os.path.join(cache, 'envtest.test')


def prepare(cache):
    """Compiles the tests; returns what is missing."""
    if not shutil.which('go'):
        return 'go'
    subprocess.run(['go', 'test', '-c', '-o', program(cache), '.'], cwd=HERE, check=True)
    return None


def run(context):
    """Runs the tests."""
    assets = os.path.dirname(context.binary)
    os.symlink(os.path.realpath(context.binary), os.path.join(assets, 'kube-apiserver'))
    environment = {**os.environ, 'KUBEBUILDER_ASSETS': assets}
    said = subprocess.run([program(context.cache), '-test.v'], cwd=context.directory, env=environment,
                          stdout=subprocess.PIPE, text=True)
    print(said.stdout)
    passed, failed = (len(re.findall(f'--- {result}: ', said.stdout)) for result in ('PASS', 'FAIL'))
    return passed, failed or int(said.returncode != 0)
