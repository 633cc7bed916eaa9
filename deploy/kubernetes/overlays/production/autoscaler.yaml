# Edges are stateless, so they scale horizontally with the traffic.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: slimfaas-edge}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: slimfaas-edge}
  minReplicas: 2
  maxReplicas: 20
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: AverageValue, averageValue: 700m}}
