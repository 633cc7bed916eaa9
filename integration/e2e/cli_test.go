package e2e

import (
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// testCLICommands runs each slimfaas command against a stack that has the function "library" and the job
// "hello".
func testCLICommands(t *testing.T, c *cluster.Cluster) {
	cli := harness.NewCLI(t, c)
	cli.Run("ls", 0, "library")
	cli.Run("wake library", 0, "library is waking up")
	cli.Run("call library /hello/you", 0, "Hello you")
	awaitOutput(t, cli, "explain library", "library is awake: ")
	awaitOutput(t, cli, "describe function library", "Command:")
	cli.Run("get function library", 0, "http://")
	cli.Run("ls library -o json", 0, `"Address"`)
	cli.Run("scale library 2 --for 5s", 0, "library is scaled to 2 replicas for 5s")
	cli.Run("scale library 1000000", 1, "but must be from 0 (ReplicasMin) to")
	cli.Run("publish nothing", 1, "has no subscribers")

	callID := cli.Run("call library /hello/later --async", 0, "")
	cli.Run("calls "+callID+" --wait", 0, "Succeeded")
	cli.Run("calls library", 0, "No pending async calls.")
	deadLetterID := cli.Run("call library /status/400 --async", 0, "")
	cli.Run("calls "+deadLetterID+" --wait", 0, "Dead")
	cli.Run("dead-letters list", 0, deadLetterID)
	cli.Run("dead-letters list", 0, "GET     /status/400  400\n")
	cli.Run("dead-letters redrive library", 0, "1 dead letter of library queued for retry")
	cli.Run("calls "+deadLetterID+" --wait", 0, "Dead")
	cli.Run("dead-letters purge library "+deadLetterID, 0, "1 dead letter of library deleted")
	cli.Run("dead-letters list library", 0, "No dead letters found.")

	cli.Run("jobs", 0, "hello")
	cli.Run("run hello to you --wait", 0, "hello to you from here")
	cli.Run("run fails --wait", 1, "failed with exit code 3")
	cli.Run("run hello to me --logs", 0, "hello to me from here")
	cli.Run("jobs hello", 0, "Succeeded")
	cli.Run("jobs rm hello "+callID, 1, "not found")
	awaitOutput(t, cli, "explain job/hello", "hello: no run is queued or due")
	cli.Run("logs hello", 0, "hello to me from here")
	cli.Run("logs library --tail 5", 0, "started, pid")

	cli.Run("cluster", 0, "queue-0")
	cli.Run("logs queue", 0, "starting")
	cli.Run("local status", 0, "fn-library-0")
	cli.Run("explain nobody", 1, "function \"nobody\" not found; `slimfaas ls` lists the functions")
}
