// Package kube is the orchestrator driver for Kubernetes. It watches Deployments, StatefulSets, their pods, Services
// and autoscalers, and modifies workloads only through the scale subresource. Given the permissions, it also records
// Events, runs jobs, and writes the EndpointSlices of Services that name a function.
//
// A watchSession is one list-and-watch of all resources, which lasts until a watch fails. Each session builds a
// clusterCache, the in-memory state from which orchestrator.Workload values are derived.
//
// # Parts
//
// [Driver] only connects the parts. None of them has a pointer to it, and no two refer to each other.
//
//   - clusterView holds the latest clusterCache, and publishes its changes to the sink. It passes each change to the
//     sleepTracker, which remembers what SlimFaas scaled to zero, and to the problemReporter, which records warnings.
//   - workloadScaler changes replica counts, and deletionCosts marks the pods that a scale-down should delete.
//   - serviceRouter writes the EndpointSlices.
//   - maintainer saves the sleep records, and restores the workloads that are no longer functions or followers.
//   - epochFence rejects a former leader's requests, for scaling and for jobs alike.
//
// What does not need the clusterCache is in the packages below: jobs runs the jobs, lease elects the leader, events
// writes and reads Events, and secrets stores the certificates. They share apiclient, podinfo and podlog.
//
// # Order of locks
//
// A goroutine takes locks in this order:
//
//  1. clusterView.mu. It also guards the problemReporter, and a watchSession's cache and feed. It is held while the
//     orchestrator.Sink is called.
//  2. The lock of a session in package jobs, which is held while the orchestrator.RunSink is called.
//  3. One of the others, under which no further lock is taken: that of sleepTracker, deletionCosts, serviceRouter,
//     epochFence, apiclient.Permissions, podinfo.AddressClaims, or a run's last output.
//
// None of them is held during a request to the API server. Only maintainer.mu is, which precedes them all.
//
// # Use of client-go
//
// The scaler must see changes within milliseconds, and must notice when its view is stale. A refused watch therefore
// causes a full relist, because the age of the view would be unknown. Every change of a replica count is conditional on
// the version that the scaler has seen. Choosing which pod to remove is optional, because the permission to patch pods
// would also allow changing images.
//
// The driver uses client-go's REST client directly, because the clientset links several times as many packages. For the
// same reason, it writes Events without client-go's recorder, with a token bucket per workload and reason.
//
// # Protecting workloads
//
// Scaling a workload to zero must not delete its volumes, or leave it at zero after it stops being a function. SlimFaas
// should need no permission to edit workloads for this.
//
// The driver changes replica counts in only one place, which refuses to scale down a StatefulSet with "whenScaled:
// Delete". The patch carries the resourceVersion of the object that was checked, so neither a scaling decision nor a
// race can bypass the check.
//
// The leader lists the workloads that it scaled to 0 in a ConfigMap, with their UID and generation. If one has changed
// two or more times unobserved, the user may have set the zero, so the scaler leaves it alone, with the Event
// NotRestored. An annotation on the workload would need the permission to patch Deployments. Owning spec.replicas in
// managedFields would make a user's server-side apply conflict while the function sleeps.
//
// A follower has no annotation from which its count could be read, so its record is saved before it is scaled down, and
// is kept through unobserved changes. nextFollowerRecord has the rules for a 0 that someone else writes.
package kube
