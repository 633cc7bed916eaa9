//go:build compose

package allinone

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// redisComposeFile keeps the host name "cache" for its clients, as docs/guides/existing-application.md describes.
// While Redis loads its dump, it accepts connections and refuses commands. The flags make a small dump slow.
const redisComposeFile = `services:
  slimfaas:
    image: %[1]s
    environment: {EDGE_LISTEN_PORTS: "6379,6380"}
    volumes: ["%[2]s:/var/run/docker.sock"]
    networks: {default: {aliases: [cache]}}
  cache-server:
    image: %[3]s
    command: [redis-server, --protected-mode, "no", --key-load-delay, "1000",
      --loading-process-events-interval-bytes, "1024"]
    expose: ["6379"]
    healthcheck: {test: [CMD, redis-cli, -e, dbsize], interval: 30s}
    labels:
      SlimFaas/Function: "true"
      SlimFaas/Listen: "6379/tcp, 6380/tcp"
      SlimFaas/TcpAllowFrom: 6379=all
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"
`

// importRedisImage builds an image from this machine's Redis, so that the test needs no registry.
func importRedisImage(t *testing.T) string {
	t.Helper()
	const image = "slimfaas-e2e/redis"
	var files []string
	for _, program := range []string{"redis-server", "redis-cli"} {
		path, err := exec.LookPath(program)
		if err != nil {
			t.Skipf("%s is not installed", program)
		}
		files = append(append(files, path), regexp.MustCompile(`/\S+`).FindAllString(runCommand(t, "", "ldd", path), -1)...)
	}
	slices.Sort(files)
	archive := filepath.Join(t.TempDir(), "redis.tar")
	runCommand(t, "", "tar", append([]string{"-ch", "--hard-dereference", "-f", archive}, slices.Compact(files)...)...)
	docker(t, "import", "--change", "ENV PATH=/usr/local/bin:/usr/bin", archive, image)
	t.Cleanup(func() { docker(t, "rmi", image) })
	return image
}

func TestNetworkAliasWakesRedis(t *testing.T) {
	image, dir := importRedisImage(t), t.TempDir()
	file := fmt.Appendf(nil, redisComposeFile, allInOneImage, engineSocket(), image)
	if err := os.WriteFile(filepath.Join(dir, "docker-compose.yml"), file, 0o600); err != nil {
		t.Fatal(err)
	}
	compose := func(args ...string) string {
		argv := slices.Concat(strings.Fields(os.Getenv("COMPOSE")), []string{"-p", "alias"}, args)
		return runCommand(t, dir, argv[0], argv[1:]...)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(compose("logs", "--tail", "40"))
		}
		compose("down", "-v")
	})
	compose("up", "-d")
	serverID := docker(t, "ps", "-aq", "--filter", "label=com.docker.compose.service=cache-server")
	isAsleep := func() error {
		if state := docker(t, "inspect", "-f", "{{.State.Status}}", serverID); state != "exited" {
			return fmt.Errorf("it is %s", state)
		}
		return nil
	}
	client := []string{"run", "--rm", "--network", "alias_default", image, "redis-cli", "-e", "-h", "cache"}
	eventually(t, "Redis sleeps", isAsleep)
	docker(t, append(client, "eval", "for i = 1, 1000 do redis.call('set', 'key' .. i, i) end", "0")...)
	eventually(t, "Redis sleeps after the client has left", isAsleep)

	// The client is not a function, so it is an external caller, and only port 6379 admits those.
	if out, err := exec.CommandContext(t.Context(), "docker", append(client, "-p", "6380", "ping")...).
		CombinedOutput(); err == nil || strings.Contains(string(out), "Connection refused") || isAsleep() != nil {
		t.Errorf("port 6380 must be open, refuse the client and wake nothing: %v, %s", err, out)
	}
	if keys := docker(t, append(client, "dbsize")...); keys != "1000" {
		t.Errorf("got %q keys, want 1000", keys)
	}
}
