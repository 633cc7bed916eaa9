package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// A container belongs to its engine, so it outlives the `docker run` that started it. This file stops it.

const (
	// engineQueryTimeout limits a command that should return at once, and containerStopTimeout one that waits for the
	// container's own grace period, which is normally 10 seconds.
	engineQueryTimeout   = 10 * time.Second
	containerStopTimeout = time.Minute
	// removalTimeout limits the wait for a stopped container's name to become free.
	removalTimeout       = 5 * time.Second
	maxEngineOutputBytes = 16 << 20 // `inspect` prints about 10 KiB for each container
)

var (
	containerIDPattern = lazyregexp.MustCompile(`(?m)^[0-9a-f]{12,64}$`)
	jsonArrayPattern   = lazyregexp.MustCompile(`(?m)^\[`)
	errForcedStop      = errors.New("a forced stop was requested")
)

// containerClient is a running `docker run` or `podman run`.
type containerClient struct {
	info    procInfo
	command []string // the program and its global options, such as `docker --context lab`
	runArgs []string // what follows `run`
	env     []string
}

// container is what `inspect` says about a running container.
type container struct {
	ID         string
	Created    time.Time
	Config     struct{ Image string }
	HostConfig struct{ AutoRemove bool }

	NetworkSettings struct {
		Ports map[string][]struct{ HostPort string } // by the container's port, such as "8080/tcp"
	}
}

// splitRunCommand splits the command line of a `docker run` or `podman run` at `run`.
func splitRunCommand(argv []string) (command, runArgs []string, ok bool) {
	if len(argv) == 0 || !slices.Contains([]string{"docker", "nerdctl", "podman"}, programName(argv[0])) {
		return nil, nil, false
	}
	for i := 1; i < len(argv); i++ {
		mayBeValue := strings.HasPrefix(argv[i-1], "-") && !strings.Contains(argv[i-1], "=")
		switch {
		case argv[i] == "run":
			return argv[:i], argv[i+1:], true
		case argv[i] == "container" && i+1 < len(argv) && argv[i+1] == "run":
			return argv[:i], argv[i+2:], true
		case !strings.HasPrefix(argv[i], "-") && !mayBeValue: // another subcommand, such as compose
			return nil, nil, false
		}
	}
	return nil, nil, false
}

// findContainerClients returns the clients among the members.
func (t *processTree) findContainerClients() (clients []containerClient) {
	for pid, info := range t.members {
		command, runArgs, ok := splitRunCommand(readArgv(pid))
		// Rootless Podman starts itself again, with variables that suit only that child.
		if ok && t.members[info.parentPID].name != info.name {
			clients = append(clients, containerClient{
				info:    info,
				command: command,
				runArgs: runArgs,
				env:     readEnviron(pid),
			})
		}
	}
	return clients
}

// selectContainer returns the container that a client with runArgs has started for a replica: the only one that
// publishes the replica's port, was created after the replica started, and has an image that the client names. Any
// other may be the user's database.
func selectContainer(all []container, runArgs []string, port int, startedAt time.Time) (own container, found bool) {
	matches := slices.DeleteFunc(slices.Clone(all), func(c container) bool {
		image := imageName(c.Config.Image)
		namesImage := slices.ContainsFunc(runArgs, func(arg string) bool { return imageName(arg) == image })
		return !c.publishes(port) || !c.Created.After(startedAt) || !namesImage
	})
	if len(matches) != 1 {
		return container{}, false
	}
	return matches[0], true
}

func (c container) publishes(port int) bool {
	for containerPort, bindings := range c.NetworkSettings.Ports {
		for _, binding := range bindings {
			if strings.HasSuffix(containerPort, "/tcp") && binding.HostPort == strconv.Itoa(port) {
				return true
			}
		}
	}
	return false
}

// imageName returns an image's name without the registry, tag and digest, which Podman adds to what was typed.
func imageName(reference string) string {
	name, _, _ := strings.Cut(reference, "@")
	name, _, _ = strings.Cut(path.Base(name), ":")
	return name
}

// stopContainers stops the containers that the tree's clients have left running, and tells the user.
func (t *processTree) stopContainers(spec Spec, isForced bool) {
	p := t.root
	port := int(p.detectedPort.Load())
	if port == 0 {
		port = spec.ExpectedPort
	}
	for _, client := range t.containerClients {
		if client.env == nil { // it belongs to another user
			client.env = spec.Env
		}
		engine := engineCLI{
			client: client,
			parent: p,
			dir:    spec.Dir,
		}
		name := programName(client.command[0])
		own, found, err := engine.findContainer(port)
		if found {
			err = engine.stop(own, isForced)
		}
		switch {
		case found && err == nil:
			p.manager.ReportToUser(spec.Owner, fmt.Sprintf("its container outlasted the stop signal, and was ended with "+
				"`%[1]s stop`; if its program ignores that signal, add --init after `%[1]s run`", name))
		case err != nil:
			p.manager.ReportToUser(spec.Owner, fmt.Sprintf("its container may still be running (%v); see `%s ps`", err, name))
		case isAlive(client.info.pid, client.info.startTicks):
			p.manager.ReportToUser(spec.Owner, fmt.Sprintf("its container may still be running, because no new one "+
				"publishes its port; see `%s ps`", name))
		}
	}
}

// engineCLI runs the program of a client, with its options and environment, so that it reaches the same engine.
type engineCLI struct {
	client containerClient
	parent *Process
	dir    string
}

// findContainer returns the client's container, if that is running and publishes port.
func (e engineCLI) findContainer(port int) (own container, found bool, err error) {
	output, err := e.run(engineQueryTimeout, nil, "ps", "--quiet")
	ids := containerIDPattern.FindAllString(output, -1)
	if err != nil || len(ids) == 0 {
		return container{}, false, err
	}
	// If a container has gone meanwhile, this fails, but still prints the others.
	output, err = e.run(engineQueryTimeout, nil, append([]string{"container", "inspect"}, ids...)...)
	if start := jsonArrayPattern.FindStringIndex(output); start != nil { // warnings may precede and follow it
		output, err = output[start[0]:], nil
	}
	var all []container
	if err == nil {
		err = json.NewDecoder(strings.NewReader(output)).Decode(&all)
	}
	if err != nil {
		return container{}, false, err
	}
	own, found = selectContainer(all, e.client.runArgs, port, e.parent.StartedAt)
	return own, found, nil
}

// stop stops a container, and waits until its client has exited and, after `run --rm`, its name is free.
func (e engineCLI) stop(c container, isForced bool) error {
	err := errForcedStop
	if !isForced {
		_, err = e.run(containerStopTimeout, e.parent.killRequested, "stop", c.ID)
	}
	if errors.Is(err, errForcedStop) {
		_, err = e.run(engineQueryTimeout, nil, "stop", "-t", "0", c.ID)
	}
	if err != nil && e.isListed(c) { // the container may have ended by itself
		return err
	}
	for deadline := time.Now().Add(removalTimeout); time.Now().Before(deadline); time.Sleep(maxPollInterval) {
		if !isAlive(e.client.info.pid, e.client.info.startTicks) && (!c.HostConfig.AutoRemove || !e.isListed(c, "--all")) {
			break
		}
	}
	return nil
}

// isListed reports whether `ps` with the given flags shows c. It is true if the engine does not respond.
func (e engineCLI) isListed(c container, flags ...string) bool {
	output, err := e.run(engineQueryTimeout, nil, append([]string{"ps", "--quiet", "--filter", "id=" + c.ID}, flags...)...)
	return err != nil || containerIDPattern.MatchString(output)
}

// run runs a subcommand and returns its output. It gives up after timeout, or when forced receives.
func (e engineCLI) run(timeout time.Duration, forced <-chan struct{}, args ...string) (output string, err error) {
	p, err := e.parent.manager.Start(Spec{
		Name:            "engine-" + e.parent.Name,
		Argv:            slices.Concat(e.client.command, args),
		Dir:             e.dir,
		Env:             e.client.env,
		OutputTailBytes: maxEngineOutputBytes,
		NoLog:           true,
	})
	if err != nil {
		return "", err
	}
	defer p.Stop(nil)
	select {
	case <-p.Done():
	case <-forced:
		return "", errForcedStop
	case <-time.After(timeout):
		return "", fmt.Errorf("`%s` did not finish within %v", args[0], timeout)
	}
	output = string(p.WaitOutputTail())
	if p.Failed() {
		return output, fmt.Errorf("`%s` failed: %s", args[0], printable.LastLine(output, maxErrorLineBytes))
	}
	return output, nil
}
