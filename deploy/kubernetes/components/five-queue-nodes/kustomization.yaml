# Five queue nodes instead of three. To grow an existing queue, also add queue-join and run `queue add`
# (docs/operations/kubernetes-maintenance.md).
# Edges and scalers keep connecting to the first three nodes: while a majority is up, so is one of those.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: slimfaas-queue}
      spec:
        replicas: 5
        template:
          spec:
            containers:
              - name: queue
                env:
                  - {name: QUEUE_MEMBERS, value: "slimfaas-queue-0=slimfaas-queue-0.slimfaas-queue:3262:3263:6222,slimfaas-queue-1=slimfaas-queue-1.slimfaas-queue:3262:3263:6222,slimfaas-queue-2=slimfaas-queue-2.slimfaas-queue:3262:3263:6222,slimfaas-queue-3=slimfaas-queue-3.slimfaas-queue:3262:3263:6222,slimfaas-queue-4=slimfaas-queue-4.slimfaas-queue:3262:3263:6222"}
    target: {kind: StatefulSet, name: slimfaas-queue}
