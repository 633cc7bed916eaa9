package e2e

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/kube/cluster"
)

// savingRedisManifest is a Redis that saves its keys only when it stops, which its preStop hook delays.
const savingRedisManifest = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: saver}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: saver
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"
    SlimFaas/TcpAllowFrom: 0.0.0.0/0
spec:
  replicas: 0
  selector: {matchLabels: {app: saver}}
  template:
    metadata: {labels: {app: saver}}
    spec:
      securityContext: {fsGroup: 65532}
      volumes: [{name: data, persistentVolumeClaim: {claimName: saver}}]
      containers:
        - name: redis
          image: slimfaas/redis-server:dev
          args: [--protected-mode, "no", --dir, /data, --save, "3600", "1"]
          volumeMounts: [{name: data, mountPath: /data}]
          lifecycle: {preStop: {sleep: {seconds: 4}}}
          readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: saver, annotations: {SlimFaas/TargetFunction: saver}}
spec: {ports: [{port: 6379}]}
`

// TestRedisKeepsKeysAcrossSleeps wakes Redis at seeded moments of its shutdown, while scalers are killed. A pod that
// started before the old one had saved would lack the latest key.
func TestRedisKeepsKeysAcrossSleeps(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	_ = componentPID(t, "apiserver") // skips the test on an external cluster
	redis, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("needs redis-server on PATH")
	}
	err = cluster.PushImage(t.Context(), "slimfaas/redis-server:dev", redis)
	if err != nil {
		t.Fatal(err)
	}
	installRouting(t)
	inApp(t, "create", "rolebinding", "slimfaas-services", "--clusterrole=slimfaas-services",
		"--serviceaccount="+routingNamespace+":slimfaas-scaler")
	_, err = tryKubectl(t.Context(), savingRedisManifest, "apply", "-n", appNamespace, "-f", "-")
	if err != nil {
		t.Fatal(err)
	}
	address := inApp(t, "get", "service", "saver", "-o", "jsonpath={.spec.clusterIP}") + ":6379"
	eventually(t, time.Minute, "Redis stores the first key", func() error { return addRedisKey(address, 0) })

	cycles := 4
	if isFullRun() {
		cycles = 30
	}
	random := rand.New(rand.NewPCG(1, 2))
	for cycle := 1; cycle <= cycles; cycle++ {
		inApp(t, "wait", "deployment/saver", "--for=jsonpath={.spec.replicas}=0", "--timeout=3m")
		wakeAfter := time.Duration(random.Int64N(int64(5 * time.Second)))
		result := make(chan error, 1)
		time.AfterFunc(wakeAfter, func() { result <- addRedisKey(address, cycle) })
		if cycle%2 == 1 {
			<-time.After(time.Duration(random.Int64N(int64(4 * time.Second))))
			killRoutingScaler(t, cycle%4 == 1)
		}
		if err := <-result; err != nil {
			logThreeTiers(t)
			t.Fatalf("wake %d, %v after the sleep: %v", cycle, wakeAfter, err)
		}
		t.Logf("wake %d, %v after the sleep: all keys are there", cycle, wakeAfter.Round(time.Millisecond))
	}
}

// killRoutingScaler kills the leading scaler or the standby. It also deletes the pod, because the kubelet would delay
// each further restart of its container.
func killRoutingScaler(t *testing.T, killsLeader bool) {
	t.Helper()
	eventually(t, time.Minute, "a scaler is killed", func() error {
		holder := inRouting(t, "get", "lease", "slimfaas-scaler", "-o", "jsonpath={.spec.holderIdentity}")
		for pod := range strings.FieldsSeq(inRouting(t, "get", "pods", "-l", "app.kubernetes.io/component=scaler", "-o",
			"jsonpath={.items[*].metadata.name}")) {
			if strings.HasPrefix(holder, pod) != killsLeader {
				continue
			}
			pid, err := podPIDInNamespace(t, routingNamespace, pod)
			if err != nil {
				return err
			}
			err = syscall.Kill(pid, syscall.SIGKILL)
			inRouting(t, "delete", "pod", pod, "--force")
			return err
		}
		return errNotYet
	})
}

// addRedisKey stores the key with the given index, and checks that all earlier keys are there too.
func addRedisKey(address string, index int) error {
	conn, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
	fmt.Fprintf(conn, "SET key%d x\r\nDBSIZE\r\n", index)
	replies := bufio.NewReader(conn)
	for _, want := range []string{"+OK", fmt.Sprint(":", index+1)} {
		reply, err := replies.ReadString('\n')
		if err != nil {
			return err
		}
		if strings.TrimSpace(reply) != want {
			return fmt.Errorf("got the reply %q, want %q", reply, want)
		}
	}
	return nil
}
