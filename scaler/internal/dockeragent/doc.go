// Package dockeragent implements the Docker agent, the server behind `scaler docker-driver`. It runs functions and jobs
// in containers, and is the only part of SlimFaas that talks to the engine (Docker or Podman). Scalers use it through
// the same API as the local supervisor.
//
// A function's originals are the containers that its user created. The agent starts and stops them, never
// removes them, and creates one only to undo a prune. The first original is the primary, whose labels configure the
// function. For more replicas, the agent creates clones of the primary. When Compose replaces the primary, its clones
// can go on serving until a scaler has drained them.
//
// Package plan decides what to do with a function's containers, and package compose which of them are left to a
// deployment. This package observes the engine, executes the decisions and publishes the result.
//
// A starting agent treats every running container as wanted. It stores only what the engine does not show; see
// savedState.
//
// A function on a private network is never stopped if it publishes a port, if a running service that is not a
// function depends on it, or if neither a dependent function nor its wake group could wake it.
//
// # Parts
//
// Driver follows the engine's events (watch.go), inspects what has changed (refresh.go), starts the planners' actions
// (reconcile.go) and publishes the result (publish.go). The state belongs to its parts. None of them refers to Driver,
// and each changes only its own fields and those of the workloads.
//
// These parts talk to the engine or the disk, and have their own locks where they need one:
//
//   - ownContainer knows the agent's container, project and networks.
//   - inspector describes a container, and refreshLocks allows one inspection of it at a time.
//   - execTracker follows the commands of `docker exec`.
//   - actuator starts, stops, pauses, clones and removes containers, and cleaner removes the agent's own when it exits.
//   - restorer creates the marker container, and the containers that a prune has removed.
//   - stateFile keeps what the engine does not show.
//
// These parts share Driver.mu, because a function is planned and published from one moment of all of them. Each uses
// only parts that are listed before it:
//
//   - inventory holds the containers, and groups those of functions into workloads.
//   - naming gives functions and jobs their names, and addressBook gives functions their host names and ports.
//   - deployments knows which containers are left to Compose or an updater.
//   - dependencies knows who needs a function.
//   - publisher combines all that into the state that scalers watch. It keeps a function for 30 seconds after its
//     last original has gone (absences.go).
//   - prunes keeps the sleeping containers, and tells with a marker container which of them a prune has removed.
//
// # Order of locks
//
//  1. A container's refreshLock, which is held during requests to the engine. The refresh of a removed container also
//     takes those of its replacements, and an inspection takes that of engine.NetworkCache.
//  2. Driver.mu, which is never held during a request to the engine.
//  3. The mutexes of ownContainer, refreshLocks, execTracker and the published state. Whoever holds one of them takes
//     no other lock of this list. The same holds for restorer.unverified, which is held during requests.
//
// # Why an agent
//
// Docker stores no desired state, so two scalers could not tell a user's `docker stop` from each other's. Access to the
// Docker socket is also equivalent to root, and the agent's API refers only to functions and jobs. The price is that
// cold starts wait while the agent restarts.
//
// The agent infers from the engine's events whether it, the user or the container itself caused a stop. If an event is
// lost, it can confuse a stop with a crash. A stop by the user is final, because the container's files may be in the
// middle of a restore. That is not stored: a host that shuts down stops its containers in the same way, and its sites
// must wake afterwards.
//
// The agent and the edges probe containers themselves, because the engine's first health check comes late. The agent
// also decides who has a host name or port, because only it knows which projects are absent. The engine does not say
// whether Compose is still deploying, so a new container waits ten seconds even if it is not.
package dockeragent
