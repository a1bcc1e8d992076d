# Finds every gavel sidecar of a Kubernetes cluster. Merge this into your own prometheus.yml. With the Prometheus
# operator, use podmonitor.yaml instead, which has the same rules.
#
# All replicas of one election need the same label `job`. Two Helm releases get different ones, so if they share an
# election, edit this file or podmonitor.yaml:
# - With most charts, the releases differ in the pod label app.kubernetes.io/instance. Remove the relabeling rule that
#   adds this label to `job`.
# - With the chart gavel, the releases differ in app.kubernetes.io/name. Add a relabeling rule that sets one `job` for
#   both, just before the rule that adds the prefix `gavel:`. Use this configuration instead of the chart's own PodMonitor.
#
# If Prometheus runs outside the cluster, it needs a network route to the pods, and a login for the API server. For the
# login, add kubeconfig_file under kubernetes_sd_configs.
#
# The Prometheus package of Debian 12 can't discover pods. If you use it, replace kubernetes_sd_configs and
# relabel_configs with static_configs. List each pod as IP:4041, with the label job: "gavel:billing".
global:
  evaluation_interval: 15s  # the default of 1m delays the alerts
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: gavel
    scrape_interval: 15s
    kubernetes_sd_configs: [{role: pod}]
    relabel_configs:
      # A sidecar is a container that is named gavel, or has a port of that name.
      - source_labels: [__meta_kubernetes_pod_container_name, __meta_kubernetes_pod_container_port_name]
        regex: gavel;.*|.*;gavel
        action: keep
      - source_labels: [__meta_kubernetes_pod_phase]
        regex: Succeeded|Failed
        action: drop

      # Its port is the one named gavel or health, or else 4041. An IPv6 address needs brackets.
      - {target_label: __tmp_port, replacement: "4041"}
      - source_labels: [__meta_kubernetes_pod_container_port_name, __meta_kubernetes_pod_container_port_number]
        regex: (?:gavel|health);(.+)
        target_label: __tmp_port
      - source_labels: [__meta_kubernetes_pod_ip, __tmp_port]
        separator: ":"
        target_label: __address__
      - source_labels: [__meta_kubernetes_pod_ip, __tmp_port]
        regex: (.*:.*);(.+)
        replacement: "[$1]:$2"
        target_label: __address__

      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
      - {target_label: container, replacement: gavel}

      # The label job names the application. Of these five rules, the last that matches wins. First comes the pod's
      # controller, without the suffix that changes with each rollout of a Deployment or run of a CronJob.
      - source_labels: [__meta_kubernetes_pod_controller_name]
        regex: (.+)
        target_label: job
      - source_labels: [__meta_kubernetes_pod_controller_kind, __meta_kubernetes_pod_controller_name]
        regex: ReplicaSet;(.+)-\w+|Job;(.+)-\d+
        replacement: $1$2
        target_label: job
      - source_labels: [__meta_kubernetes_pod_label_app]
        regex: (.+)
        target_label: job
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name]
        regex: (.+)
        target_label: job
      # Two releases of one chart differ only in this label.
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance, job]
        regex: (.+);(.+)
        replacement: $1/$2
        target_label: job

      # A running sidecar must not count in the application's own up{job="billing"}. So the target's job is gavel:billing,
      # and the last rule removes that prefix from everything except up and scrape_*.
      - {source_labels: [job], replacement: "gavel:$1", target_label: job}
    metric_relabel_configs:
      - {source_labels: [job], regex: "gavel:(.+)", target_label: job}
