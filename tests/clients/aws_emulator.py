"""moto, an emulator of AWS, on loopback. It forwards no traffic and checks neither signatures nor permissions."""
import filecmp
import glob
import importlib
import os
import shutil
import socket
import subprocess
import sys
from typing import Any, Self

from members import until
from run import Context

REQUIREMENTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'aws_emulator.txt')
PORT = 5000
URL = f'http://127.0.0.1:{PORT}'
REGION = 'eu-west-1'
ZONES = [f'{REGION}a', f'{REGION}b']
CLUSTER_ID = 'test'
CLUSTER_TAG = {'Key': f'kubernetes.io/cluster/{CLUSTER_ID}', 'Value': 'owned'}
ENVIRONMENT = {
    'AWS_ACCESS_KEY_ID': 'made-up', 'AWS_SECRET_ACCESS_KEY': 'made-up', 'AWS_REGION': REGION,
    'AWS_ENDPOINT_URL': URL, 'AWS_EC2_METADATA_SERVICE_ENDPOINT': URL, 'AWS_EC2_METADATA_DISABLED': 'true',
    'AWS_CONFIG_FILE': os.devnull, 'AWS_SHARED_CREDENTIALS_FILE': os.devnull, 'BOTO_CONFIG': os.devnull,
}


def prepare(cache: str) -> None:
    """Installs moto."""
    directory = os.path.join(cache, 'moto')
    installed = os.path.join(directory, 'requirements.txt')
    if os.path.exists(installed) and filecmp.cmp(installed, REQUIREMENTS):
        return
    subprocess.run([sys.executable, '-m', 'venv', '--clear', directory], check=True)
    install = [f'{directory}/bin/python', '-m', 'pip', 'install', '--quiet', '--no-compile', '-r', REQUIREMENTS]
    subprocess.run(install, check=True)
    shutil.copy(REQUIREMENTS, installed)


def is_listening() -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(('127.0.0.1', PORT)) == 0


class Emulator:
    """moto with a cluster's VPC: a public subnet in each zone, a route table and a security group.

    Enter it before a cluster: it replaces the settings for AWS in the environment that later processes inherit.
    `ec2` and `elb` are clients of boto3, and `config` is the path of a file for `--cloud-config`.
    """

    def __init__(self, context: Context) -> None:
        self.context = context
        self.config = os.path.join(context.directory, 'cloud.conf')

    def __enter__(self) -> Self:
        if subprocess.check_output(['ip', 'route', 'show']):
            raise AssertionError('the emulator needs a new network namespace')
        for name in list(os.environ):
            if name.startswith('AWS_') or name.lower().endswith('_proxy'):
                del os.environ[name]
        os.environ.update(ENVIRONMENT)
        directory = os.path.join(self.context.cache, 'moto')
        command = [f'{directory}/bin/python', '-m', 'moto.server', '--host=127.0.0.1', f'--port={PORT}']
        environment = {**ENVIRONMENT, 'HOME': self.context.directory, 'MOTO_EC2_LOAD_DEFAULT_AMIS': 'false'}
        with open(os.path.join(self.context.directory, 'moto.log'), 'w') as log:
            self.process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        sys.path[1:1] = glob.glob(f'{directory}/lib/*/site-packages')
        boto3 = importlib.import_module('boto3')
        self.ec2, self.elb = (boto3.client(name, REGION, endpoint_url=URL) for name in ('ec2', 'elbv2'))
        until('moto listens', is_listening, timeout=180)
        self.create_network()
        with open(self.config, 'w') as file:
            file.write(f'[Global]\nRegion = {REGION}\nVPC = {self.vpc}\nSubnetID = {self.subnets[0]}\n'
                       f'KubernetesClusterID = {CLUSTER_ID}\n')
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def create_network(self) -> None:
        ec2 = self.ec2
        self.vpc: str = ec2.create_vpc(CidrBlock='172.20.0.0/16')['Vpc']['VpcId']
        gateway = ec2.create_internet_gateway()['InternetGateway']['InternetGatewayId']
        ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=self.vpc)
        self.route_table: str = ec2.create_route_table(VpcId=self.vpc)['RouteTable']['RouteTableId']
        ec2.create_route(RouteTableId=self.route_table, DestinationCidrBlock='0.0.0.0/0', GatewayId=gateway)
        self.subnets: list[str] = []
        for number, zone in enumerate(ZONES):
            subnet = ec2.create_subnet(VpcId=self.vpc, CidrBlock=f'172.20.{number}.0/24', AvailabilityZone=zone)
            self.subnets.append(subnet['Subnet']['SubnetId'])
            ec2.associate_route_table(RouteTableId=self.route_table, SubnetId=self.subnets[-1])
        group = ec2.create_security_group(GroupName='nodes', Description='nodes', VpcId=self.vpc)
        self.security_group: str = group['GroupId']
        ec2.create_tags(Resources=[self.route_table, self.security_group, *self.subnets], Tags=[CLUSTER_TAG])

    def run_instance(self, zone: int = 0, **parameters: Any) -> dict[str, Any]:
        """Starts an instance of the cluster; returns its description, with the added key `ProviderId`."""
        defaults = {
            'ImageId': 'ami-12345678', 'InstanceType': 'm5.large', 'MinCount': 1, 'MaxCount': 1,
            'SubnetId': self.subnets[zone], 'SecurityGroupIds': [self.security_group],
            'TagSpecifications': [{'ResourceType': 'instance', 'Tags': [CLUSTER_TAG]}]}
        instance = self.ec2.run_instances(**{**defaults, **parameters})['Instances'][0]
        return {**instance, 'ProviderId': f'aws:///{ZONES[zone]}/{instance["InstanceId"]}'}
