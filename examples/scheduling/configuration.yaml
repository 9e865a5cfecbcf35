# Adds a profile that packs Pods with `schedulerName: packing` onto few nodes.
#   kubectl apply -f examples/scheduling/configuration.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: trireme-scheduler
  namespace: kube-system
data:
  config.yaml: |
    apiVersion: kubescheduler.config.k8s.io/v1
    kind: KubeSchedulerConfiguration
    profiles:
      - schedulerName: default-scheduler
      - schedulerName: packing
        plugins:
          score:
            disabled: [{name: PodTopologySpread}, {name: NodeResourcesBalancedAllocation}]
        pluginConfig:
          - name: NodeResourcesFit
            args: {scoringStrategy: {type: MostAllocated}}
