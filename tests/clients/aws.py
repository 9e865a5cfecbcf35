"""The provider `aws` with a real master, against an emulator on loopback. The instances' Nodes have no agents."""
import os
import subprocess

import aws_emulator
from aws_emulator import CLUSTER_TAG, Emulator
from aws_relay import Relay
from cluster import Cluster, Object, missing_programs
from run import Context

ANNOTATION = 'service.beta.kubernetes.io/aws-load-balancer-'
UNINITIALIZED = {'key': 'node.cloudprovider.kubernetes.io/uninitialized', 'value': 'true', 'effect': 'NoSchedule'}
UID_TAGS = ['trireme.dev/cluster-uid', 'trireme.dev/service-uid']
PORTS = [{'port': 80, 'nodePort': 30080}]


class Cloud:
    """The emulator, the cluster, and the manager between them."""

    def __init__(self, aws: Emulator, cluster: Cluster) -> None:
        self.aws, self.cluster, self.relay, self.until = aws, cluster, Relay(), cluster.until
        # Instances by the names of their Nodes.
        self.instances: dict[str, str] = {}
        self.start()

    def start(self) -> None:
        command = [
            self.cluster.binary, 'cloud-controller-manager', '--cloud-provider=aws', '--leader-elect=false',
            f'--cloud-config={self.aws.config}']
        environment = {**self.cluster.environment, 'AWS_ENDPOINT_URL': self.relay.url}
        with open(os.path.join(self.aws.context.directory, 'manager.log'), 'a') as log:
            self.manager = subprocess.Popen(command, env=environment, stdout=log, stderr=log)

    def kill(self) -> None:
        self.manager.kill()
        self.manager.wait()
        self.relay.remaining = None

    def apply(self, name: str, annotations: dict[str, str] | None = None, **spec: object) -> None:
        prefixed = {ANNOTATION + key: value for key, value in (annotations or {}).items()}
        self.cluster.apply({'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': name, 'annotations': prefixed},
                            'spec': {'type': 'LoadBalancer', 'ports': PORTS, **spec}})

    def delete(self, *arguments: str) -> None:
        self.cluster.output('kubectl', 'delete', 'service', *arguments)

    def balancer(self, name: str) -> Object:
        """Waits for the load balancer that a Service publishes."""
        status = self.until(f'{name} is served', lambda: self.cluster.get('service', name)['status']['loadBalancer'])
        balancers = self.aws.elb.describe_load_balancers()['LoadBalancers']
        return next(one for one in balancers if status['ingress'] == [{'hostname': one['DNSName']}])

    def listeners(self, balancer: Object) -> set[tuple[str, int, str]]:
        found = self.aws.elb.describe_listeners(LoadBalancerArn=balancer['LoadBalancerArn'])['Listeners']
        return {(one['Protocol'], one['Port'], one['DefaultActions'][0]['TargetGroupArn']) for one in found}

    def groups(self) -> dict[int, Object]:
        return {one['Port']: one for one in self.aws.elb.describe_target_groups()['TargetGroups']}

    def targets(self, port: int) -> set[str]:
        found = self.aws.elb.describe_target_health(TargetGroupArn=self.groups()[port]['TargetGroupArn'])
        return {one['Target']['Id'] for one in found['TargetHealthDescriptions']}

    def rules(self) -> set[str]:
        [group] = self.aws.ec2.describe_security_groups(GroupIds=[self.aws.security_group])['SecurityGroups']
        return {f'{rule["IpProtocol"]} {rule["FromPort"]} {source["CidrIp"]}'
                for rule in group['IpPermissions'] for source in rule['IpRanges']}

    def routes(self) -> dict[str, str]:
        [table] = self.aws.ec2.describe_route_tables(RouteTableIds=[self.aws.route_table])['RouteTables']
        return {one['InstanceId']: one['DestinationCidrBlock'] for one in table['Routes'] if one.get('InstanceId')}

    def parts(self) -> set[str]:
        """All load balancers, target groups and rules."""
        balancers = {one['LoadBalancerArn'] for one in self.aws.elb.describe_load_balancers()['LoadBalancers']}
        groups = {one['TargetGroupArn'] for one in self.aws.elb.describe_target_groups()['TargetGroups']}
        return balancers | groups | self.rules()

    def until_event(self, text: str) -> None:
        self.until(f'an event says {text}', lambda: text in self.cluster.output('kubectl', 'get', 'events'))


def prepare(cache: str) -> str | None:
    aws_emulator.prepare(cache)
    return missing_programs('kubectl')


def run(context: Context) -> tuple[int, int]:
    checks = [load_balancer, annotations, shared_rule, interruptions, adoption, sweep, lifecycle]
    checks = [nodes, *(check for check in checks if context.arguments.filter in check.__name__)]
    flags = ['--cloud-provider=none']
    with Emulator(context) as aws, Cluster(context, masters=1, runtime='simulated', flags=flags) as cluster:
        cloud = Cloud(aws, cluster)
        for check in checks:
            check(cloud)
            assert not cloud.relay.violations, cloud.relay.violations
            print(f'{check.__name__}: ok', flush=True)
        cloud.kill()
    return len(checks), 0


def nodes(cloud: Cloud) -> None:
    """One node is found by its short host name, the other by its provider ID. Both get routes."""
    for zone in (0, 1):
        instance = cloud.aws.run_instance(zone)
        name = 'second' if zone else instance['PrivateDnsName'].split('.')[0]
        spec = {'taints': [UNINITIALIZED], 'providerID': instance['ProviderId'] if zone else ''}
        cloud.cluster.apply({'apiVersion': 'v1', 'kind': 'Node', 'metadata': {'name': name}, 'spec': spec})
        cloud.instances[name] = instance['InstanceId']
        check_node(cloud, name, instance)


def check_node(cloud: Cloud, name: str, instance: Object) -> None:
    def initialized() -> Object | None:
        node = cloud.cluster.get('node', name)
        return node if 'addresses' in node['status'] and UNINITIALIZED not in node['spec'].get('taints', []) else None
    route = cloud.until('the node has a route', lambda: cloud.routes().get(instance['InstanceId']))
    node = cloud.until('the node is initialized', initialized)
    assert (node['spec']['providerID'], node['spec']['podCIDR']) == (instance['ProviderId'], route), node
    assert node['status']['addresses'][0] == {'type': 'InternalIP', 'address': instance['PrivateIpAddress']}, node
    labels = {'topology.kubernetes.io/zone': instance['Placement']['AvailabilityZone'],
              'node.kubernetes.io/instance-type': 'm5.large', 'trireme.dev/aws-account': '123456789012'}
    assert labels.items() <= node['metadata']['labels'].items(), node
    check = cloud.aws.ec2.describe_instance_attribute(InstanceId=instance['InstanceId'], Attribute='sourceDestCheck')
    assert check['SourceDestCheck'] == {'Value': False}, check


def load_balancer(cloud: Cloud) -> None:
    """The load balancer follows ports, source ranges and the traffic policy."""
    ports = [{**PORTS[0], 'name': 'a'}, {'name': 'b', 'port': 53, 'nodePort': 30053, 'protocol': 'UDP'}]
    cloud.apply('web', ports=ports)
    balancer = cloud.balancer('web')
    uid = cloud.cluster.get('service', 'web')['metadata']['uid']
    assert balancer['LoadBalancerName'] == f'a{uid.replace("-", "")}'[:32], balancer
    assert (balancer['Type'], balancer['Scheme']) == ('network', 'internet-facing'), balancer
    arns = {port: group['TargetGroupArn'] for port, group in cloud.groups().items()}
    assert cloud.listeners(balancer) == {('TCP', 80, arns[30080]), ('UDP', 53, arns[30053])}, cloud.listeners(balancer)
    assert cloud.targets(30080) == set(cloud.instances.values()), cloud.targets(30080)
    clients = {'tcp 30080 0.0.0.0/0', 'udp 30053 0.0.0.0/0', 'icmp 3 0.0.0.0/0'}
    assert cloud.rules() == clients | health_rules(30053), cloud.rules()

    cloud.apply('web', ports=[{'port': 80, 'nodePort': 30081}], loadBalancerSourceRanges=['192.0.2.0/24'],
                externalTrafficPolicy='Local', healthCheckNodePort=30099)
    cloud.until('the old groups are deleted', lambda: set(cloud.groups()) == {30081})
    group = cloud.groups()[30081]
    assert [group[f'HealthCheck{key}'] for key in ('Protocol', 'Port', 'Path')] == ['HTTP', '30099', '/healthz'], group
    assert cloud.listeners(balancer) == {('TCP', 80, group['TargetGroupArn'])}, cloud.listeners(balancer)
    assert cloud.rules() == {'tcp 30081 192.0.2.0/24', 'icmp 3 192.0.2.0/24'} | health_rules(30099), cloud.rules()
    cloud.delete('web')
    assert not cloud.parts(), cloud.parts()


def health_rules(port: int) -> set[str]:
    return {f'tcp {port} 172.20.{zone}.0/24' for zone in (0, 1)}


def annotations(cloud: Cloud) -> None:
    elb = cloud.aws.elb
    cloud.apply('elsewhere', {'type': 'external'}, ports=[{'port': 80, 'nodePort': 30001}])
    settings = {
        'internal': 'true', 'subnets': cloud.aws.subnets[1], 'cross-zone-load-balancing-enabled': 'true',
        'additional-resource-tags': 'team=a b', 'target-group-attributes': 'proxy_protocol_v2.enabled=true',
        'connection-idle-timeout': '5'}
    cloud.apply('web', settings)
    balancer = cloud.balancer('web')
    arn, group = balancer['LoadBalancerArn'], cloud.groups()[30080]['TargetGroupArn']
    subnets = [zone['SubnetId'] for zone in balancer['AvailabilityZones']]
    assert (balancer['Scheme'], subnets) == ('internal', cloud.aws.subnets[1:]), balancer
    for key, value, found in [
        ('team', 'a b', elb.describe_tags(ResourceArns=[arn])['TagDescriptions'][0]),
        ('load_balancing.cross_zone.enabled', 'true', elb.describe_load_balancer_attributes(LoadBalancerArn=arn)),
        ('proxy_protocol_v2.enabled', 'true', elb.describe_target_group_attributes(TargetGroupArn=group)),
    ]:
        assert {'Key': key, 'Value': value} in (found.get('Tags') or found['Attributes']), found
    cloud.until_event(f'unsupported annotations: {ANNOTATION}connection-idle-timeout')
    selector = f'topology.kubernetes.io/zone={aws_emulator.ZONES[1]}'
    cloud.apply('web', {**settings, 'target-node-labels': selector, 'healthcheck-interval': '20'})
    cloud.until('one target is left', lambda: cloud.targets(30080) == {cloud.instances['second']})
    assert cloud.groups()[30080]['HealthCheckIntervalSeconds'] == 20, cloud.groups()
    cloud.apply('web')
    cloud.until_event("can't become internet-facing")
    cloud.delete('web')
    assert not cloud.parts(), cloud.parts()
    cloud.delete('elsewhere')


def shared_rule(cloud: Cloud) -> None:
    """A rule that two Services need outlives the one that created it."""
    for name, port in (('first', 30001), ('second', 30002)):
        cloud.apply(name, {'healthcheck-port': '10256'}, ports=[{'port': 80, 'nodePort': port}])
        cloud.balancer(name)
    cloud.delete('first')
    expected = {'tcp 30002 0.0.0.0/0', 'icmp 3 0.0.0.0/0'} | health_rules(10256)
    cloud.until('the second has its rules', lambda: cloud.rules() == expected)
    cloud.delete('second')
    assert not cloud.parts(), cloud.parts()


def interruptions(cloud: Cloud) -> None:
    """The manager is killed after each write of a creation and of a deletion. Nothing is left."""
    relay = cloud.relay
    relay.writes.clear()
    cloud.apply('web')
    cloud.balancer('web')
    creation = len(relay.writes)
    cloud.delete('web')
    print(f'writes: {" ".join(relay.writes)}')
    for writes in range(1, len(relay.writes) + 1):
        relay.remaining = writes
        cloud.apply('web')
        if writes > creation:
            cloud.balancer('web')
            cloud.delete('web', '--wait=false')
        cloud.until('the outage begins', lambda: relay.remaining == 0)
        cloud.kill()
        cloud.delete('web', '--wait=false')
        cloud.start()
        cloud.delete('web', '--ignore-not-found')
        assert not cloud.parts(), (writes, cloud.parts())


def adoption(cloud: Cloud) -> None:
    """A load balancer with upstream's tags is only tagged; without them it is left alone."""
    elb = cloud.aws.elb
    cloud.apply('web')
    arn = cloud.balancer('web')['LoadBalancerArn']
    before = cloud.parts()
    cloud.kill()
    elb.remove_tags(ResourceArns=[arn, cloud.groups()[30080]['TargetGroupArn']], TagKeys=UID_TAGS)
    cloud.cluster.output('kubectl', 'patch', 'service', 'web', '--type=merge', '--subresource=status',
                         '--patch={"status":null}')
    cloud.relay.writes.clear()
    cloud.start()
    cloud.balancer('web')
    assert set(cloud.relay.writes) == {'AddTags'}, cloud.relay.writes
    elb.remove_tags(ResourceArns=[arn], TagKeys=[CLUSTER_TAG['Key']])
    cloud.delete('web', '--wait=false')
    cloud.until_event('is left alone')
    assert cloud.parts() == before, cloud.parts()
    elb.add_tags(ResourceArns=[arn], Tags=[CLUSTER_TAG])
    cloud.delete('web', '--ignore-not-found')
    assert not cloud.parts(), cloud.parts()


def sweep(cloud: Cloud) -> None:
    """Leftovers of a Service without its finalizer are deleted, even rules alone. Foreign look-alikes stay."""
    aws = cloud.aws
    upstream = [CLUSTER_TAG, {'Key': 'kubernetes.io/service-name', 'Value': 'default/web'}]
    for port, tags in enumerate([upstream, upstream + [{'Key': key, 'Value': 'other'} for key in UID_TAGS]], 1):
        aws.elb.create_target_group(Name=f'k8s-default-web-{port}', Protocol='TCP', Port=port, VpcId=aws.vpc, Tags=tags)
        aws.elb.create_load_balancer(Name=f'a{port}', Type='network', Subnets=aws.subnets, Tags=tags)
    rule = {'IpProtocol': 'tcp', 'FromPort': 22, 'ToPort': 22, 'IpRanges': [{'CidrIp': '0.0.0.0/0'}]}
    aws.ec2.authorize_security_group_ingress(GroupId=aws.security_group, IpPermissions=[rule])
    foreign = cloud.parts()
    for only_rules in (False, True):
        cloud.apply('web')
        balancer = cloud.balancer('web')
        cloud.kill()
        cloud.cluster.output('kubectl', 'patch', 'service', 'web', '--patch={"metadata":{"finalizers":null}}')
        cloud.delete('web')
        if only_rules:
            aws.elb.delete_load_balancer(LoadBalancerArn=balancer['LoadBalancerArn'])
            aws.elb.delete_target_group(TargetGroupArn=cloud.groups()[30080]['TargetGroupArn'])
        cloud.start()
        cloud.until('only foreign parts are left', lambda: cloud.parts() == foreign)


def lifecycle(cloud: Cloud) -> None:
    """An outage deletes no Node. A stopped instance taints it, and a terminated one deletes it with its route."""
    aws, cluster, instance = cloud.aws, cloud.cluster, cloud.instances['second']
    foreign = aws.run_instance(TagSpecifications=[])['InstanceId']
    aws.ec2.create_route(RouteTableId=aws.route_table, DestinationCidrBlock='10.244.200.0/24', InstanceId=foreign)
    cloud.relay.rejected.clear()
    cloud.relay.remaining = 0
    cloud.until('all attempts have failed', lambda: cloud.relay.rejected.count('DescribeInstances') > 12)
    cloud.relay.remaining = None
    aws.ec2.stop_instances(InstanceIds=[instance])
    cloud.until('the node is tainted', lambda: 'out-of-service' in str(cluster.get('node', 'second')['spec']))
    aws.ec2.terminate_instances(InstanceIds=[instance])
    cloud.until('the route is deleted', lambda: instance not in cloud.routes())
    del cloud.instances['second']
    names = {node['metadata']['name'] for node in cluster.get('nodes')['items']}
    assert names == {'node-1', *cloud.instances}, names
    assert set(cloud.routes()) == {foreign, *cloud.instances.values()}, cloud.routes()
