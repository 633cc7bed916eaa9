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
	Name       string `env:"NAME" doc:"Name of this scaler, unique among the scalers. Empty: the host's name."`
	SecretsDir string `env:"SECRETS_DIR" doc:"Directory with bus-scaler.seed, token-scaler, token-queue and, with the process and docker orchestrators, token-local; one value per file; ca.crt, tls.crt and tls.key when internal links use TLS (docs/operations/security.md). Empty: no secrets, the bus must accept anybody and every token is refused."`
}

// Listen holds a scaler's listen addresses.
type Listen struct {
	APIAddress   string `env:"API_ADDRESS" envDefault:":3264" doc:"Listen address host:port of the API queue nodes copy the function table from."`
	APIAdvertise string `env:"API_ADVERTISE" doc:"host:port queue nodes dial. Empty: the listen address, and the name of this host where that is on every address."`
	AdminAddress string `env:"ADMIN_ADDRESS" envDefault:":9090" doc:"Listen address host:port of /metrics, /health and /ready."`
	Insecure     bool   `env:"INSECURE" doc:"Allow internal links without TLS that leave this machine."`
}

// Neighbours holds the addresses of the queue nodes and the bus.
type Neighbours struct {
	QueueAPI []string `env:"QUEUE_API" doc:"URLs of the queue nodes' APIs, comma-separated: http://host:3263; with certificates in the secrets directory they are reached by TLS, whatever the scheme."`
	BusURLs  []string `env:"BUS_URLS" doc:"URLs of the bus on the queue nodes, comma-separated: nats://host:4222; TLS as above."`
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
	IdleDrainTimeout        time.Duration `env:"IDLE_DRAIN_TIMEOUT" envDefault:"30s" doc:"How long a function going to sleep waits for all edges to stop routing; new work cancels the sleep. 0 does not wait."`
	ManualDrainTimeout      time.Duration `env:"DRAIN_TIMEOUT" envDefault:"300s" doc:"How long a replica removed by an operator may finish open calls. 0 does not wait."`
	VanishedEdgeGracePeriod time.Duration `env:"VANISHED_EDGE_BLOCKS" envDefault:"60s" doc:"How long a vanished edge keeps every function from shrinking, unless the orchestrator confirms the edge's death. 0: not at all."`
}
