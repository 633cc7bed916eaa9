package command

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/app"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/agentclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/secret"
	"github.com/slimfaas/slimfaas/shared/settings"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const envPrefix = "SCALER_"

// config holds all settings, grouped by concern. docs/configuration.md is generated from it.
type config struct {
	Log          settings.Log
	Identity     app.Identity
	Listen       app.Listen
	Neighbours   app.Neighbours
	Orchestrator orchestratorConfig
	Docker       dockerConfig
	Sleep        app.Sleep

	agentToken string // authenticates to the agent that starts replicas: bin/local or docker-driver
}

type orchestratorConfig struct {
	Kind           string   `env:"ORCHESTRATOR" envDefault:"process" alias:"SlimFaas__Orchestrator" doc:"What runs the functions: process (bin/local), docker (through scaler docker-driver) or kubernetes."`
	ProcessSocket  string   `env:"PROCESS_SOCKET" doc:"Path of the unix socket of bin/local, needed with process. With docker, empty: that of docker-driver in SCALER_DOCKER_DIR."`
	Namespaces     []string `env:"NAMESPACES" alias:"SlimFaas__Namespace" doc:"Kubernetes namespaces of the functions, comma-separated, or * for all. Empty: the one this scaler runs in. With more than one, functions are called name.namespace. For docker-driver: the value of the label SlimFaas/Namespace; empty: default."`
	Hosts          []string `env:"HOSTS" doc:"Which namespaces may use which host names for their functions (SlimFaas/Host): comma list of namespace=host, as in team-a=*.a.example.com,team-b=shop.example.com. A listed namespace uses only its own names. Other namespaces may take unlisted names, and the first keeps a name."`
	TrustEachOther bool     `env:"NAMESPACES_TRUST_EACH_OTHER" envDefault:"false" doc:"Let replicas and runs use private functions, jobs and data of every namespace, and publish events to all namespaces."`
	OwnNamespace   string   `env:"OWN_NAMESPACE" doc:"Kubernetes namespace this scaler runs in: of its Lease and its neighbours' pods. Empty: the pod's, else the kubeconfig's."`
	Jobs           string   `env:"JOBS_CONFIGURATION" alias:"SlimFaas__JobsConfiguration" doc:"Jobs that no CronJob and no container describes, as JSON (docs/guides/jobs.md). With Docker, docker-driver reads them."`
	Kubeconfig     string   `env:"KUBECONFIG" doc:"Path of a kubeconfig. Empty: the pod's service account, else what kubectl would use."`
}

// Values of SCALER_ORCHESTRATOR.
const (
	kindProcess    = "process"
	kindKubernetes = "kubernetes"
	kindDocker     = "docker"
)

// Validate implements settings.Validator.
func (c *orchestratorConfig) Validate() error {
	c.Kind = strings.ToLower(c.Kind)
	switch c.Kind {
	case kindProcess:
		if c.ProcessSocket == "" {
			return fmt.Errorf("%sPROCESS_SOCKET is empty: the process orchestrator is reached through bin/local's unix socket",
				envPrefix)
		}
		return nil
	case kindKubernetes, kindDocker:
		return nil
	}
	return fmt.Errorf("%sORCHESTRATOR=%q: expected process, docker or kubernetes", envPrefix, c.Kind)
}

// appOptions converts the configuration to [app.Options] and reads the secrets.
func (c *config) appOptions() (options app.Options, err error) {
	options = app.Options{
		Identity: c.Identity, Listen: c.Listen, Neighbours: c.Neighbours, Sleep: c.Sleep,
		ReplicasAreLocal: c.Orchestrator.Kind == kindProcess,
	}

	if options.ReplicasAreLocal {
		options.LocalStateDir = filepath.Dir(c.Orchestrator.ProcessSocket)
	}
	options.HostRules, err = workload.ParseHostRules(c.Orchestrator.Hosts)
	if err != nil {
		return options, fmt.Errorf("%sHOSTS: %w", envPrefix, err)
	}
	options.NamespacesTrustEachOther = c.Orchestrator.TrustEachOther
	if options.Name == "" {
		options.Name, err = os.Hostname()
		if err != nil {
			return options, fmt.Errorf("find a name for this scaler: %w", err)
		}
	}
	if c.Identity.SecretsDir == "" {
		return options, nil
	}
	options.BusSeedFile = c.Identity.SecretsDir + "/bus-scaler.seed"
	var errs []error
	tokens := map[string]*string{"token-scaler": &options.Token, "token-queue": &options.QueueToken}
	if c.Orchestrator.Kind != kindKubernetes {
		tokens[keys.AgentTokenFile] = &c.agentToken
	}
	for name, token := range tokens {
		*token, err = secret.Read(c.Identity.SecretsDir, name)
		errs = append(errs, err)
	}
	return options, errors.Join(errs...)
}

// parseJobsSetting parses SCALER_JOBS_CONFIGURATION and logs any invalid entries.
func parseJobsSetting(text string, log *slog.Logger) job.Configurations {
	configurations, errs := job.ParseConfigurations(text)
	for _, err := range errs {
		log.Warn("invalid setting in "+envPrefix+"JOBS_CONFIGURATION", "err", err)
	}
	return configurations
}

// setOrchestrator creates the configured orchestrator driver and stores it in options.
func (c *config) setOrchestrator(options *app.Options) error {
	if c.Orchestrator.Kind != kindKubernetes {
		socket := c.Orchestrator.ProcessSocket
		if socket == "" {
			socket = filepath.Join(c.Docker.Dir, wire.LocalSocket)
		}
		options.Orchestrator = agentclient.New(agentclient.Options{Socket: socket, Token: c.agentToken, Log: options.Log})
		return nil
	}
	driver, err := kube.New(kube.Options{
		Kubeconfig: c.Orchestrator.Kubeconfig, OwnNamespace: c.Orchestrator.OwnNamespace,
		Namespaces: c.Orchestrator.Namespaces,
		Jobs:       parseJobsSetting(c.Orchestrator.Jobs, options.Log), Log: options.Log,
	})
	if err != nil {
		return fmt.Errorf("%sORCHESTRATOR=%s: %w", envPrefix, kindKubernetes, err)
	}
	options.Orchestrator = driver
	options.Namespace = driver.Namespace()
	options.WatchedNamespaces = driver.WatchedNamespaces()
	options.RunElection = driver.Elector(options.Name + "_" + rand.Text()).Run
	return nil
}
