package app

import (
	"errors"
	"fmt"
	"time"
)

// settingsPrefix is the prefix of the scaler's environment variables, for error messages.
const settingsPrefix = "SCALER_"

// Identity holds a scaler's name and the location of its credentials.
type Identity struct {
	Name       string `env:"NAME" doc:"Name of this scaler, which must be unique among the scalers. If empty, the host name."`
	SecretsDir string `env:"SECRETS_DIR" doc:"Directory of the scaler's secrets, one per file: bus-scaler.seed, token-scaler and token-queue; token-local for the process and docker orchestrators; and ca.crt, tls.crt and tls.key if internal connections use TLS (docs/operations/security.md). 'scaler certs init --dir DIR' creates it as DIR/scaler. The queue rejects a scaler without credentials."`
}

// Listen holds a scaler's listen addresses.
type Listen struct {
	APIAddress   string `env:"API_ADDRESS" envDefault:":3264" doc:"Listen address (host:port) of the API from which queue nodes copy the function table."`
	APIAdvertise string `env:"API_ADVERTISE" doc:"Address (host:port) at which queue nodes reach this scaler's API. If empty, the listen address, with this machine's host name if the API listens on all interfaces."`
	AdminAddress string `env:"ADMIN_ADDRESS" envDefault:":9090" doc:"Listen address (host:port) for /metrics, /health and /ready."`
	Insecure     bool   `env:"INSECURE" doc:"Allow internal connections to other machines without TLS."`
}

// Neighbours holds the addresses of the queue nodes and the bus.
type Neighbours struct {
	QueueAPI []string `env:"QUEUE_API" doc:"Comma-separated URLs of the queue nodes' APIs, such as http://queue-0:3263. If the secrets directory has certificates, TLS is used regardless of the scheme."`
	BusURLs  []string `env:"BUS_URLS" doc:"Comma-separated URLs of the message bus on the queue nodes, such as nats://queue-0:4222. If the secrets directory has certificates, TLS is used regardless of the scheme."`
}

// Validate implements settings.Validator.
func (n *Neighbours) Validate() error {
	var errs []error
	if len(n.QueueAPI) == 0 {
		errs = append(errs, fmt.Errorf(
			"%sQUEUE_API is empty: a scaler needs at least one queue node, such as http://queue-0:3263", settingsPrefix))
	}
	if len(n.BusURLs) == 0 {
		errs = append(errs, fmt.Errorf("%sBUS_URLS is empty: a scaler needs the bus, such as nats://queue-0:4222",
			settingsPrefix))
	}
	return errors.Join(errs...)
}

// Sleep holds the timeouts that apply when a function scales down.
type Sleep struct {
	IdleDrainTimeout        time.Duration `env:"IDLE_DRAIN_TIMEOUT" envDefault:"30s" doc:"Maximum time that WebSockets, event streams, TCP connections and unresponsive edges may delay a sleep, a switch in an exclusive group, or a restart of all replicas at once. If it is set explicitly, it also limits the requests in those drains. 0 means no limit."`
	ManualDrainTimeout      time.Duration `env:"DRAIN_TIMEOUT" envDefault:"300s" doc:"Maximum time that a replica gets to finish its requests before it is stopped. For a pause, a rolling restart or a scale-in by an operator, it also limits open connections. When the autoscaler removes a replica, it limits only WebSockets and other upgraded connections. 0 means no limit."`
	VanishedEdgeGracePeriod time.Duration `env:"VANISHED_EDGE_BLOCKS" envDefault:"60s" doc:"How long scale-down is suspended for all functions after an edge disappears, because it may still have calls in flight. The wait ends early if the orchestrator confirms that the edge has stopped. 0 disables the wait."`
	NewStackEdges           int           `env:"NEW_STACK_EDGES" doc:"Set by the local supervisor to the number of edges, when it first starts the only scaler of a stack. That scaler may scale down once they have all reported, without the 5 seconds that any other new leader waits. Do not set it yourself."`

	idleDrainIsExplicit, manualDrainIsExplicit bool
}

// RecordGiven implements settings.Recorder.
func (s *Sleep) RecordGiven(name string) {
	switch name {
	case "IDLE_DRAIN_TIMEOUT":
		s.idleDrainIsExplicit = true
	case "DRAIN_TIMEOUT":
		s.manualDrainIsExplicit = true
	}
}
