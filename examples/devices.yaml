# A Pod with one device of its own, through dynamic resource allocation: docs/guides/devices.md.
# It waits until a driver publishes devices; `trireme why trainer` counts those of each node. This class is for
# Kubernetes' test driver, which turns its parameters into variables. A vendor's driver brings its own class.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: example
spec:
  selectors:
    - cel: {expression: device.driver == "test-driver.cdi.k8s.io"}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: one-device
spec:
  spec:
    devices:
      requests:
        - name: gpu
          exactly: {deviceClassName: example}
      config:
        - opaque:
            driver: test-driver.cdi.k8s.io
            parameters: {mode: fast}
---
apiVersion: v1
kind: Pod
metadata:
  name: trainer
spec:
  terminationGracePeriodSeconds: 1
  resourceClaims:
    - {name: gpu, resourceClaimTemplateName: one-device}
  containers:
    - name: main
      image: trireme.local/demo:1
      command: [sleep, "3600"]
      resources:
        claims: [{name: gpu}]
