// Package compose reads Compose's deployments from the engine's inspections and events.
//
// Whoever is deploying a container starts it: Compose first runs the migrations and copies the inline configs. The
// engine does not say whether Compose is still at work. A container that has never run therefore waits without a time
// limit if starting it is known to be wrong (rules.go), and otherwise until shortly after the last visible step of a
// deployment (steps.go).
//
// Read says what a container is and how it is doing. Tracker.Decide says whether it may start and what it keeps awake.
// The package is pure: it does no I/O, and callers pass in the time.
//
// Starting is known to be wrong, and the container is then not cloned either, in two cases:
//
//  1. Its migration has not run: a one-shot service or pre_start hook in its depends_on chain has not succeeded yet.
//  2. Its service needs Compose for a first start: the agent has seen inline configs, secrets or a pre_start hook, and
//     no deployment without them since.
package compose

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Labels that Compose sets. An image that Compose has built passes on the first three to all its containers.
const (
	LabelProject   = "com.docker.compose.project"
	LabelService   = "com.docker.compose.service"
	LabelVersion   = "com.docker.compose.version"
	LabelNumber    = "com.docker.compose.container-number"
	LabelOneOff    = "com.docker.compose.oneoff"
	LabelDependsOn = "com.docker.compose.depends_on" // from Compose 2: db:service_healthy:false,…
	LabelReplaces  = "com.docker.compose.replace"    // from Compose 2, on a container that is to replace another
	LabelImage     = "com.docker.compose.image"      // from Compose 2: the image's ID, or its manifest's digest
	LabelHook      = "com.docker.compose.hook"       // from Compose 5.5.1

	LabelWorkingDir  = "com.docker.compose.project.working_dir"
	LabelConfigFiles = "com.docker.compose.project.config_files"
	LabelEnvFiles    = "com.docker.compose.project.environment_file"
)

const (
	// crashLoopRestarts is the number of restarts after which a container is no longer expected to succeed.
	crashLoopRestarts = 3
	// DefaultStopTimeout is how long the engine waits by default between the stop signal and the kill.
	DefaultStopTimeout = 10 * time.Second
)

// Key identifies a service. Its text is "project/service".
type Key struct{ Project, Service string }

// KeyOf returns the service that a container's labels name.
func KeyOf(labels map[string]string) Key { return Key{labels[LabelProject], labels[LabelService]} }

// MarshalText implements encoding.TextMarshaler.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.Project + "/" + k.Service), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *Key) UnmarshalText(text []byte) error {
	k.Project, k.Service, _ = strings.Cut(string(text), "/")
	return nil
}

// Inspection is the part of the engine's description of a container that Read needs, under the engine's names.
type Inspection struct {
	ID, Name                string
	Created                 time.Time
	Path                    string
	Args                    []string
	Image                   string
	ImageManifestDescriptor struct{ Digest string }
	RestartCount            int
	State                   struct {
		Status, Error         string
		ExitCode              int
		StartedAt, FinishedAt time.Time
		Health                struct{ Status string }
	}
	Config struct {
		Hostname     string
		Image        string
		Labels       map[string]string
		Env          []string
		AttachStdout bool
		StopTimeout  *int
	}
	HostConfig struct {
		AutoRemove  bool
		NetworkMode string
		VolumesFrom []string
	}

	// IsJob is the caller's reading of the label SlimFaas/Job.
	IsJob bool
	// WasRestored means that it stands for a pruned container that had run, so no deployment has to start it.
	WasRestored bool
}

// Kind says what a container is to Compose.
type Kind int

// Values of Kind.
const (
	Foreign Kind = iota // Compose did not create it, although it may have built its image
	Service
	OneOff // of `docker compose run`
	Hook   // it runs a pre_start hook of its service
)

// Phase says how a container is doing.
type Phase int

// Values of Phase.
const (
	Removing Phase = iota
	Created
	Running  // or paused
	Retrying // its restart policy is about to run it again
	Failed   // it exited with an error, or the engine could not start it
	Completed
)

// Container is what one inspection says about a container's part in a deployment.
type Container struct {
	Key
	Kind        Kind
	Phase       Phase
	HasNeverRun bool
	// AwaitsHealth means that the engine has no result of its health check yet.
	AwaitsHealth     bool
	HasTemporaryName bool
	IsFromCompose1   bool
	// IsDirectClient means that it uses its dependencies without waking them, unlike functions, jobs and SlimFaas.
	IsDirectClient bool

	id                             string
	createdAt, startedAt, exitedAt time.Time // by the engine's clock
	dependsOnLabel                 string
	isFunction, isJob              bool
	isReplacement                  bool // Compose created it to replace another container
	isUpdatersCopy                 bool // a tool such as Watchtower has created it with the labels of an earlier one
	isInCrashLoop                  bool
	cannotStart                    bool
	stopTimeout                    time.Duration
	commandHash                    string
	taskHash                       string // of its image, command and environment
}

// Read says what a container is and how it is doing.
func Read(in *Inspection) Container {
	labels := in.Config.Labels
	c := Container{
		Key:              KeyOf(labels),
		Kind:             kindOf(labels),
		Phase:            in.phase(),
		HasNeverRun:      in.State.Status == "created" && in.State.StartedAt.IsZero() && !in.WasRestored,
		HasTemporaryName: labels[LabelProject] != "" && isTemporaryName(strings.TrimPrefix(in.Name, "/")),
		IsFromCompose1:   strings.HasPrefix(labels[LabelVersion], "1."),
		id:               in.ID,
		createdAt:        in.Created,
		startedAt:        in.State.StartedAt,
		exitedAt:         in.State.FinishedAt,
		isFunction:       function.IsFunction(labels),
		isJob:            in.IsJob,
		isReplacement:    labels[LabelReplaces] != "",
		isUpdatersCopy:   in.namesAnotherImage() || in.hasCopiedHostname(),
		isInCrashLoop:    in.RestartCount >= crashLoopRestarts,
		stopTimeout:      in.stopTimeout(),
		commandHash:      hash(append([]string{in.Path}, in.Args...)),
	}
	c.AwaitsHealth = c.Phase == Running && in.State.Health.Status == "starting"
	c.cannotStart = c.Phase == Failed && in.State.Error != ""
	c.taskHash = hash(append(slices.Sorted(slices.Values(in.Config.Env)), in.Image, c.commandHash))
	if c.Kind == Foreign && in.isUnlabelledHook() {
		c.Kind = Hook
	}
	// SlimFaas itself may list all functions, which do not need each other.
	if c.Kind != OneOff && c.Kind != Hook && !function.IsSlimFaasImage(in.Config.Image) {
		c.dependsOnLabel = labels[LabelDependsOn]
		c.IsDirectClient = !c.isFunction && !c.isJob
	}
	return c
}

// kindOf returns what the labels alone say, which is all that an event has.
func kindOf(labels map[string]string) Kind {
	_, hasDependsOn := labels[LabelDependsOn]
	switch {
	case labels[LabelHook] != "":
		return Hook
	case labels[LabelOneOff] == "True":
		return OneOff
	case labels[LabelOneOff] != "", labels[LabelNumber] != "", hasDependsOn:
		return Service
	}
	return Foreign
}

// isUnlabelledHook recognizes a hook of Compose 5.3 to 5.5.0, which takes the volumes of its service's container by ID.
func (in *Inspection) isUnlabelledHook() bool {
	sources := in.HostConfig.VolumesFrom
	borrowsVolumesByID := len(sources) == 1 && len(sources[0]) == len(in.ID)
	isDetached := in.HostConfig.AutoRemove && !in.Config.AttachStdout
	return in.Config.Labels[LabelService] != "" && isDetached && borrowsVolumesByID
}

func (in *Inspection) phase() Phase {
	switch state := &in.State; {
	case state.Status == "running", state.Status == "paused":
		return Running
	case state.Status == "restarting":
		return Retrying
	case state.Status == "created" && state.Error == "":
		return Created
	case state.ExitCode != 0, state.Status == "created":
		return Failed
	case state.Status == "exited":
		return Completed
	}
	return Removing
}

func (in *Inspection) namesAnotherImage() bool {
	named := strings.TrimPrefix(in.Config.Labels[LabelImage], "sha256:")
	isNamed := func(digest string) bool { return strings.TrimPrefix(digest, "sha256:") == named }
	return named != "" && !isNamed(in.Image) && !isNamed(in.ImageManifestDescriptor.Digest)
}

// hasCopiedHostname recognizes a copy with the same image, which Watchtower makes of the dependents of an updated
// container. The default hostname is a container's own short ID, and a copy keeps that of its original.
func (in *Inspection) hasCopiedHostname() bool {
	if mode := in.HostConfig.NetworkMode; mode == "host" || strings.HasPrefix(mode, "container:") {
		return false // the hostname comes with the network
	}
	return isShortID(in.Config.Hostname) && !strings.HasPrefix(in.ID, in.Config.Hostname)
}

func (in *Inspection) stopTimeout() time.Duration {
	switch seconds := in.Config.StopTimeout; {
	case seconds == nil:
		return DefaultStopTimeout
	case *seconds < 0: // it is never killed
		return maxStepDuration
	default:
		return time.Duration(*seconds) * time.Second
	}
}

// isTemporaryName reports whether name has a prefix of twelve hexadecimal digits. Compose gives such a name to the old
// or the new container while it recreates a service.
func isTemporaryName(name string) bool {
	prefix, regularName, found := strings.Cut(name, "_")
	return found && regularName != "" && isShortID(prefix)
}

func isShortID(text string) bool {
	_, err := strconv.ParseUint(text, 16, 64)
	return err == nil && len(text) == 12
}

func hash(parts []string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:8])
}

// isAtWork reports whether the container is running, or is between two attempts.
func (c *Container) isAtWork() bool { return c.Phase == Running || c.Phase == Retrying }

// failedAt returns when the container's last run or start failed, or zero. The engine does not say when it refused a
// start, which may have been a moment ago.
func (c *Container) failedAt(now time.Time) time.Time {
	switch {
	case c.cannotStart:
		return now
	case c.Phase == Failed, c.Phase == Retrying:
		return c.exitedAt
	}
	return time.Time{}
}
