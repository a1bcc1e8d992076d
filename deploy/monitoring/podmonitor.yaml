# Finds every gavel sidecar of the cluster, for the Prometheus operator. prometheus.yml explains the rules.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: gavel
spec:
  namespaceSelector: {any: true}
  selector: {}
  # There is no `port`, because it would drop each sidecar whose port has another name or none.
  podMetricsEndpoints:
    - interval: 15s
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_container_name, __meta_kubernetes_pod_container_port_name]
          regex: gavel;.*|.*;gavel
          action: keep
        - sourceLabels: [__meta_kubernetes_pod_phase]
          regex: Succeeded|Failed
          action: drop
        - {targetLabel: __tmp_port, replacement: "4041"}
        - sourceLabels: [__meta_kubernetes_pod_container_port_name, __meta_kubernetes_pod_container_port_number]
          regex: (?:gavel|health);(.+)
          targetLabel: __tmp_port
        - sourceLabels: [__meta_kubernetes_pod_ip, __tmp_port]
          separator: ":"
          targetLabel: __address__
        - sourceLabels: [__meta_kubernetes_pod_ip, __tmp_port]
          regex: (.*:.*);(.+)
          replacement: "[$1]:$2"
          targetLabel: __address__
        - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: namespace}
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: pod}
        - {targetLabel: container, replacement: gavel}
        - sourceLabels: [__meta_kubernetes_pod_controller_name]
          regex: (.+)
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_controller_kind, __meta_kubernetes_pod_controller_name]
          regex: ReplicaSet;(.+)-\w+|Job;(.+)-\d+
          replacement: $1$2
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_label_app]
          regex: (.+)
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name]
          regex: (.+)
          targetLabel: job
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance, job]
          regex: (.+);(.+)
          replacement: $1/$2
          targetLabel: job
        - {sourceLabels: [job], replacement: "gavel:$1", targetLabel: job}
      metricRelabelings:
        - {sourceLabels: [job], regex: "gavel:(.+)", targetLabel: job}
