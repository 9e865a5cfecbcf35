//! Server of the resource metrics API, `metrics.k8s.io`, for `kubectl top` and autoscalers.
