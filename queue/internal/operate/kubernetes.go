package operate

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/operate/backup"
)

// downloadWithKubectl runs the backup in a queue pod, which has the credentials, and copies it to dst. kubectl prefers
// a ready pod. The checksum is verified here, because kubectl can report success after its stream was cut.
func (inv *invocation) downloadWithKubectl(ctx context.Context, dst io.Writer) (backup.Header, error) {
	kubectl := exec.CommandContext(ctx, "kubectl", "-n", inv.namespace, "exec", "statefulset/slimfaas-queue",
		"-c", "queue", "--", "/queue", "backup", "--wait", inv.timeout.String(), stdioPath)
	var stderr bytes.Buffer
	kubectl.Stderr = &stderr
	stdout, err := kubectl.StdoutPipe()
	if err == nil {
		err = kubectl.Start()
	}
	if err != nil {
		return backup.Header{}, fmt.Errorf("-n requires kubectl: %w", err)
	}
	reader, err := backup.NewReader(io.TeeReader(stdout, dst))
	if err == nil {
		if roomErr := checkRoom(dst, reader.Header); roomErr != nil {
			_ = kubectl.Process.Kill() // it may have exited
			_ = kubectl.Wait()
			return backup.Header{}, roomErr
		}
		_, err = io.Copy(io.Discard, reader)
	}
	_ = stdout.Close() // ends a kubectl that has more to write
	waitErr := kubectl.Wait()
	if message := strings.TrimSpace(stderr.String()); waitErr != nil && message != "" {
		return backup.Header{}, fmt.Errorf(
			"no backup from namespace %s (-n is the namespace in which SlimFaas is installed): %s", inv.namespace, message)
	}
	if err == nil {
		err = waitErr
	}
	if err != nil {
		return backup.Header{}, fmt.Errorf("copying the backup from kubectl: %w", err)
	}
	return reader.Header, nil
}
