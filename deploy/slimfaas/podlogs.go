package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// missingLogMessage is what the kubelet sends in place of the log of a container that it has removed.
const missingLogMessage = "unable to retrieve container logs for "

// podLogs implements cli.PodLogs with kubectl.
type podLogs struct {
	edge         *cli.Edge
	ownNamespace string // the namespace of SlimFaas
}

// pod has the fields of a Kubernetes pod that tell whose it is, and which of its containers have a log.
type pod struct {
	Metadata struct {
		Name, Namespace string
		Labels          map[string]string
		OwnerReferences []struct{ Kind, Name string }
	}
	Status struct {
		InitContainerStatuses, ContainerStatuses []containerStatus
	}
}

type containerStatus struct {
	Name             string
	State, LastState struct{ Running, Terminated *struct{} }
}

// hasLog reports whether the container has ever started.
func (s containerStatus) hasLog() bool {
	return s.State.Running != nil || s.State.Terminated != nil || s.LastState.Terminated != nil
}

// belongsTo reports whether p is a pod of the Deployment or StatefulSet with that name.
func (p *pod) belongsTo(kind, name string) bool {
	if kind == "Deployment" {
		kind = "ReplicaSet"
		name += "-" + p.Metadata.Labels["pod-template-hash"]
	}
	return slices.Contains(p.Metadata.OwnerReferences, struct{ Kind, Name string }{kind, name})
}

// CopyLog copies the logs of all containers in the pods that exist now.
func (l podLogs) CopyLog(ctx context.Context, w io.Writer, name string, query url.Values) error {
	options, err := logquery.Parse(query, time.Now())
	if err != nil {
		return err
	}
	pods, err := l.listPods(ctx, name)
	if err != nil {
		return err
	}
	replica := query.Get("replica")
	isOnePod := replica != "" && replica != "*"
	if isOnePod {
		pods = slices.DeleteFunc(pods, func(p pod) bool { return p.Metadata.Name != replica })
		if len(pods) == 0 {
			return fmt.Errorf("%s has no pod %q, and Kubernetes keeps no logs of deleted pods", name, replica)
		}
	}
	var mu sync.Mutex // guards w and errs
	var errs []error
	writeLine := func(line []byte) error {
		mu.Lock()
		defer mu.Unlock()
		_, err := w.Write(line)
		return err
	}
	var readers sync.WaitGroup
	for _, p := range pods {
		for _, container := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
			if !container.hasLog() {
				continue
			}
			readers.Go(func() {
				err := copyContainerLog(ctx, &p, container, options, writeLine)
				if !isOnePod && isLogGone(err) {
					return
				}
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, err)
			})
			if !options.Follow {
				readers.Wait()
			}
		}
	}
	readers.Wait()
	if ctx.Err() != nil {
		return nil // Ctrl-C
	}
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	if options.Follow && replica == "*" {
		<-ctx.Done() // a merged log would start again, and repeat the lines
	}
	return nil
}

// isLogGone reports whether kubectl failed because the container has been removed, as that of an evicted pod is, or
// because the pod has been deleted since it was listed.
func isLogGone(err error) bool {
	if err == nil {
		return false
	}
	return strings.Contains(err.Error(), "Error from server (BadRequest): container ") ||
		strings.Contains(err.Error(), "Error from server (NotFound): pods ")
}

// listPods returns the pods of a function.
func (l podLogs) listPods(ctx context.Context, name string) ([]pod, error) {
	var status cli.Function
	var explanation statusview.Explanation
	if err := l.edge.DoJSON(ctx, http.MethodGet, "/status-function/"+url.PathEscape(name), nil, &status); err != nil {
		return nil, err
	}
	if err := l.edge.DoJSON(ctx, http.MethodGet, "/explain/"+url.PathEscape(name), nil, &explanation); err != nil {
		return nil, err
	}
	// If the edge does not tell the namespace, it is the end of NAME.NAMESPACE, or our own.
	namespace := explanation.Namespace
	workload := status.Name
	if shortName, suffix, ok := strings.CutLast(workload, "."); ok && (namespace == "" || namespace == suffix) {
		workload, namespace = shortName, suffix
	}
	namespace = cmp.Or(namespace, l.ownNamespace)
	var owner struct {
		Spec struct {
			Selector struct{ MatchLabels map[string]string }
		}
	}
	if err := kubectlGet(ctx, &owner, "-n", namespace, strings.ToLower(status.PodType)+"/"+workload); err != nil {
		return nil, err
	}
	var selector []string // only shortens the list, because the owner decides
	for key, value := range owner.Spec.Selector.MatchLabels {
		selector = append(selector, key+"="+value)
	}
	var list struct{ Items []pod }
	if err := kubectlGet(ctx, &list, "-n", namespace, "pods", "--selector="+strings.Join(selector, ",")); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Items, func(p pod) bool { return !p.belongsTo(status.PodType, workload) }), nil
}

// copyContainerLog passes the lines of a container's log to writeLine. The log includes the run before a restart,
// as it does on Docker and on a laptop.
func copyContainerLog(
	ctx context.Context, p *pod, container containerStatus, options logquery.Options, writeLine func([]byte) error,
) error {
	read := func(options logquery.Options, handleLine func([]byte) error, flags ...string) error {
		args := slices.Concat([]string{"logs", "--prefix"}, logFlags(options, "--since-time"), flags,
			[]string{"-n", p.Metadata.Namespace, "pod/" + p.Metadata.Name, "-c", container.Name})
		return runKubectl(ctx, args, handleLine)
	}
	// For a container that is down, the kubelet returns the last run by itself.
	if container.State.Running != nil && container.LastState.Terminated != nil {
		current := options
		current.Follow = false
		previous := current
		err := read(current, func([]byte) error {
			previous.TailLines--
			return nil
		})
		if err == nil && previous.TailLines > 0 {
			// The current log is useful even if the previous one has just been removed.
			_ = read(previous, func(line []byte) error {
				if bytes.Contains(line, []byte(missingLogMessage)) {
					return nil
				}
				return writeLine(line)
			}, "--previous")
		}
	}
	return read(options, writeLine)
}

// kubectlGet decodes the output of `kubectl get` into object.
func kubectlGet(ctx context.Context, object any, args ...string) error {
	var text []byte
	err := runKubectl(ctx, slices.Concat([]string{"get"}, args, []string{"-o", "json"}), func(line []byte) error {
		text = append(text, line...)
		return nil
	})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, object); err != nil {
		return fmt.Errorf("reading the output of kubectl get: %w", err)
	}
	return nil
}

// runKubectl passes each line of kubectl's output to handleLine, always with its newline.
func runKubectl(ctx context.Context, args []string, handleLine func([]byte) error) error {
	kubectl := exec.CommandContext(ctx, "kubectl", args...)
	var stderr bytes.Buffer
	kubectl.Stderr = &stderr
	stdout, err := kubectl.StdoutPipe()
	if err == nil {
		err = kubectl.Start()
	}
	if err != nil {
		return fmt.Errorf("-n requires kubectl: %w", err)
	}
	lines := bufio.NewReader(stdout)
	for {
		line, readErr := lines.ReadBytes('\n')
		if len(line) > 0 {
			line = bytes.TrimSuffix(line, []byte("\n"))
			if err := handleLine(append(line, '\n')); err != nil {
				_ = kubectl.Process.Kill() // it may have exited
				_ = kubectl.Wait()
				return err
			}
		}
		if readErr != nil {
			break
		}
	}
	if err := kubectl.Wait(); err != nil {
		return fmt.Errorf("kubectl %s: %s", args[0], cmp.Or(strings.Join(strings.Fields(stderr.String()), " "), err.Error()))
	}
	return nil
}
