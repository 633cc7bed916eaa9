# Prometheus configuration for docker-compose.yaml and the single container. See docs/operations/monitoring.md.
# Only one of the two jobs can resolve its names. Prometheus logs a harmless warning about the other.
global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [slimfaas-rules.yaml]
scrape_configs:
  - job_name: slimfaas
    dns_sd_configs: [{names: [edge, scaler, queue-0, queue-1, queue-2], type: A, port: 9090}]
  - job_name: slimfaas-all-in-one
    dns_sd_configs:
      - {names: [slimfaas], type: A, port: 9090} # edge
      - {names: [slimfaas], type: A, port: 9091} # queue
      - {names: [slimfaas], type: A, port: 9092} # scaler
