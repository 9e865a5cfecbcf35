"""Upstream's cloud controller manager for AWS, unmodified, with our masters and nodes. AWS is an emulator."""
import os
import subprocess
from pathlib import Path

import aws_emulator
from aws_emulator import Emulator
from cluster import Cluster, Object, condition_of, missing_programs
from run import Context

NAME = 'aws-cloud-controller-manager'
PROGRAM = Path(os.environ.get('ORACLES') or Path.home() / '.cache/trireme-oracles') / 'bin' / NAME
NODE = 'node-1'
UNINITIALIZED = 'node.cloudprovider.kubernetes.io/uninitialized'
POD = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'app'}, 'spec': {'containers': [
    {'name': 'app', 'image': 'trireme.local/demo:1', 'command': ['sh', '-c', 'echo hello; exec sleep 1000']}]}}
SERVICE = {
    'apiVersion': 'v1', 'kind': 'Service', 'spec': {'type': 'LoadBalancer', 'ports': [{'port': 80}]},
    'metadata': {'name': 'web', 'annotations': {'service.beta.kubernetes.io/aws-load-balancer-type': 'nlb'}}}


def prepare(cache: str) -> str | None:
    missing = missing_programs('go', 'kubectl', 'runc')
    if not missing:
        subprocess.run([Path(__file__).parent / '../oracles/build.sh', NAME], check=True, stdout=subprocess.DEVNULL)
        aws_emulator.prepare(cache)
    return missing


def run(context: Context) -> tuple[int, int]:
    # The masters keep their default provider, which has to give way.
    flags = ['--node-flag=--cloud-provider=external', '--server-flag=--disable=metrics']
    with Emulator(context) as aws, Cluster(context, masters=1, flags=flags) as cluster:
        instance = create_instance(aws, cluster)
        cluster.until('the namespace has its ServiceAccount', lambda: cluster.get('serviceaccount', 'default'))
        cluster.apply(POD)
        cluster.until('the Pod waits', lambda: condition_of(cluster.get('pod', 'app'), 'PodScheduled') == 'False')
        assert UNINITIALIZED in taints(cluster)
        command = [
            PROGRAM, '--cloud-provider=aws', f'--cloud-config={aws.config}', '--secure-port=0', '--v=2',
            f'--kubeconfig={cluster.environment["KUBECONFIG"]}', '--cluster-cidr=10.244.0.0/16',
            '--allocate-node-cidrs', '--controllers=cloud-node,cloud-node-lifecycle,route,service']
        with open(os.path.join(context.directory, 'manager.log'), 'w') as log:
            manager = subprocess.Popen(command, stdout=log, stderr=log)
        checks = [initialization, restart, route, load_balancer, termination]
        try:
            for check in checks:
                check(aws, cluster, instance)
                print(f'{check.__name__}: ok', flush=True)
        finally:
            manager.kill()
            manager.wait()
    return len(checks), 0


def create_instance(aws: Emulator, cluster: Cluster) -> Object:
    """Creates an instance with the node's address, and restarts the node with its provider ID."""
    address = cluster.get('node', NODE)['metadata']['annotations']['alpha.kubernetes.io/provided-node-ip']
    network = f'{address.rsplit(".", 1)[0]}.0/24'
    aws.ec2.associate_vpc_cidr_block(VpcId=aws.vpc, CidrBlock=network)
    subnet = aws.ec2.create_subnet(VpcId=aws.vpc, CidrBlock=network, AvailabilityZone=aws_emulator.ZONES[0])
    instance = aws.run_instance(SubnetId=subnet['Subnet']['SubnetId'], PrivateIpAddress=address)
    cluster.host('stop', NODE)
    with open(os.path.join(cluster.directory, NODE, 'node.yaml'), 'a') as config:
        config.write(f'provider-id: {instance["ProviderId"]}\n')
    cluster.host('start', NODE)
    cluster.until('the node has its provider ID', lambda: cluster.get('node', NODE)['spec'].get('providerID'))
    return instance


def taints(cluster: Cluster) -> list[str]:
    return [taint['key'] for taint in cluster.get('node', NODE)['spec'].get('taints', [])]


def addresses(cluster: Cluster) -> dict[str, str]:
    return {one['type']: one['address'] for one in cluster.get('node', NODE)['status']['addresses']}


def initialization(_: Emulator, cluster: Cluster, instance: Object) -> None:
    cluster.until("the node has the cloud's addresses", lambda: 'InternalDNS' in addresses(cluster))
    assert addresses(cluster)['Hostname'] == instance['PrivateDnsName']
    labels = cluster.get('node', NODE)['metadata']['labels']
    assert labels['topology.kubernetes.io/zone'] == aws_emulator.ZONES[0], labels
    cluster.until_condition('pod', 'app')


def restart(_: Emulator, cluster: Cluster, __: Object) -> None:
    """The addresses survive a restart, and a serving certificate is approved beside them."""
    before = addresses(cluster)
    cluster.host('stop', NODE)
    cluster.until('the node is not ready', lambda: condition_of(cluster.get('node', NODE), 'Ready') != 'True')
    os.remove(os.path.join(cluster.directory, NODE, 'pki', 'kubelet.crt'))
    cluster.host('start', NODE)
    cluster.until_condition('node', NODE)
    cluster.until('the agent serves logs', lambda: cluster.run('kubectl', 'logs', 'app') == (0, 'hello\n'))
    assert addresses(cluster) == before and UNINITIALIZED not in taints(cluster)


def route(aws: Emulator, cluster: Cluster, instance: Object) -> None:
    cluster.until('the route exists', lambda: condition_of(cluster.get('node', NODE), 'NetworkUnavailable') == 'False')
    routes = aws.ec2.describe_route_tables(RouteTableIds=[aws.route_table])['RouteTables'][0]['Routes']
    own = [one['DestinationCidrBlock'] for one in routes if one.get('InstanceId') == instance['InstanceId']]
    assert own == cluster.get('node', NODE)['spec']['podCIDRs'], routes


def load_balancer(aws: Emulator, cluster: Cluster, _: Object) -> None:
    cluster.apply(SERVICE)
    cluster.until('the Service has an address', lambda: cluster.get('service', 'web')['status']['loadBalancer'])
    [balancer] = aws.elb.describe_load_balancers()['LoadBalancers']
    status = cluster.get('service', 'web')['status']
    assert status['loadBalancer']['ingress'][0]['hostname'] == balancer['DNSName'], status
    assert 'conditions' not in status, status
    cluster.output('kubectl', 'delete', 'service', 'web')
    assert not aws.elb.describe_load_balancers()['LoadBalancers']


def termination(aws: Emulator, cluster: Cluster, instance: Object) -> None:
    cluster.host('kill', NODE)
    aws.ec2.terminate_instances(InstanceIds=[instance['InstanceId']])
    cluster.until('the Node is deleted', lambda: cluster.get('nodes').get('items') == [])
