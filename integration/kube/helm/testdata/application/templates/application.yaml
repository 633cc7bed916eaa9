{{- range $name, $port := dict "frontend" 8080 "backend" 8080 "redis" 6379 }}
{{- $tier := get $.Values $name }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- if $.Values.routed }}
  annotations: {SlimFaas/TargetFunction: {{ $name }}}
  {{- end }}
spec:
  {{- if not $.Values.routed }}
  selector: {app: {{ $name }}}
  {{- end }}
  ports: [{name: {{ eq $name "redis" | ternary "tcp" "http" }}, port: {{ $port }}, targetPort: main}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- if $.Values.functions }}
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/ReplicasAtStart: {{ quote $tier.replicas }}
    SlimFaas/TimeoutSecondBeforeSetReplicasMin: {{ quote $.Values.idleSeconds }}
    {{- if ne $name "frontend" }}
    SlimFaas/DefaultVisibility: Private
    {{- end }}
    {{- if eq $name "redis" }}
    SlimFaas/TcpAllowFrom: namespace
    {{- end }}
  {{- end }}
spec:
  {{- if gt (int $tier.replicas) 1 }}
  replicas: {{ $tier.replicas }}
  {{- end }}
  selector: {matchLabels: {app: {{ $name }}}}
  template:
    metadata:
      labels: {app: {{ $name }}}
      annotations: {revision: {{ quote $.Values.revision }}}
    spec:
      {{- with $tier.podSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      enableServiceLinks: false
      containers:
        - name: {{ $name }}
          ports: [{name: main, containerPort: {{ $port }}}]
          readinessProbe: {tcpSocket: {port: main}, periodSeconds: 1, timeoutSeconds: 5}
          lifecycle: {preStop: {sleep: {seconds: 8}}}
          resources: {requests: {cpu: 100m}}
          {{- if eq $name "redis" }}
          image: slimfaas/redis-server:dev
          args: [--protected-mode, "no", --save, ""]
          {{- else if eq $name "backend" }}
          image: slimfaas/tier:dev
          env: [{name: REDIS, value: "redis:6379"}]
          {{- else }}
          image: slimfaas/nginx:dev
          args: [-e, stderr, -c, /conf/nginx.conf]
          volumeMounts: [{name: conf, mountPath: /conf}]
      volumes: [{name: conf, configMap: {name: frontend}}]
          {{- end }}
---
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: frontend}
data:
  nginx.conf: |
    daemon off;
    pid /tmp/pid;
    error_log stderr;
    events { worker_connections 4096; }
    http {
      access_log off;
      {{- range list "client_body" "proxy" "fastcgi" "uwsgi" "scgi" }}
      {{ . }}_temp_path /tmp/{{ . }};
      {{- end }}
      server {
        listen 8080;
        location / { proxy_pass http://backend:8080; }
      }
    }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: frontend}
spec:
  rules:
    - host: {{ .Release.Namespace }}.example.com
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: frontend, port: {name: http}}}}]
