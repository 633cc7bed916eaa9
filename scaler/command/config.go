package command

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/app"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/agentclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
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

	agentToken string // authenticates to the agent: the local supervisor or docker-driver
}

type orchestratorConfig struct {
	Kind           string   `env:"ORCHESTRATOR" envDefault:"process" alias:"SlimFaas__Orchestrator" doc:"Orchestrator that runs the functions: process (the local supervisor), docker (through scaler docker-driver) or kubernetes."`
	ProcessSocket  string   `env:"PROCESS_SOCKET" doc:"Path of the local supervisor's Unix socket. Required for the process orchestrator. For the docker orchestrator, it defaults to docker-driver's socket in SCALER_DOCKER_DIR."`
	Namespaces     []string `env:"NAMESPACES" alias:"SlimFaas__Namespace" doc:"Comma-separated Kubernetes namespaces to watch for functions, or * for all. If empty, the scaler's own namespace. With more than one, functions are named name.namespace. For docker-driver, the value of the SlimFaas/Namespace label to match (default if empty)."`
	Default        string   `env:"DEFAULT_NAMESPACE" doc:"With several watched namespaces, the one that a short name means to an unassigned caller, such as a webhook. Such a name then reaches no other namespace, apart from the scaler's own. If empty, the name of an event, stream, job or worker means the scaler's own namespace, or else the only one that has it."`
	Hosts          []string `env:"HOSTS" doc:"Host names (SlimFaas/Host) that each namespace may use for its functions, as comma-separated namespace=host pairs, such as team-a=*.a.example.com,team-b=shop.example.com. A listed namespace may use only its own names. Other namespaces may use any unlisted name; the first to claim a name keeps it."`
	ServicePorts   []string `env:"SERVICE_PORTS" doc:"Edge ports that the scaler allocates for Kubernetes Services with the SlimFaas/TargetFunction annotation, as comma-separated ports and ranges, such as 21000-21999. SlimFaas/Listen cannot claim them. If empty, no Service is served."`
	TrustEachOther bool     `env:"NAMESPACES_TRUST_EACH_OTHER" envDefault:"false" doc:"Allow replicas and job runs to use the private functions, jobs and data of every namespace. Events, streams and the names of workers are then common to all namespaces."`
	OwnNamespace   string   `env:"OWN_NAMESPACE" doc:"Kubernetes namespace that the scaler runs in, which holds its Lease and the other SlimFaas pods. If empty, the pod's namespace, or else the kubeconfig's."`
	Jobs           string   `env:"JOBS_CONFIGURATION" alias:"SlimFaas__JobsConfiguration" secret:"true" doc:"Job definitions as JSON, for jobs that are not defined by a CronJob or a container (docs/guides/jobs.md). On Docker, set it on docker-driver."`
	Kubeconfig     string   `env:"KUBECONFIG" doc:"Path of a kubeconfig file. If empty, the scaler uses the pod's service account, or else the kubeconfig that kubectl would use."`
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
			return fmt.Errorf(
				"%sPROCESS_SOCKET is not set: the process orchestrator needs the path of the supervisor's Unix socket; "+
					"to run a scaler without `slimfaas up`, set %[1]sORCHESTRATOR to docker or kubernetes",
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
		Identity:         c.Identity,
		Listen:           c.Listen,
		Neighbours:       c.Neighbours,
		Sleep:            c.Sleep,
		ReplicasAreLocal: c.Orchestrator.Kind == kindProcess,
	}

	if options.ReplicasAreLocal {
		options.LocalStateDir = filepath.Dir(c.Orchestrator.ProcessSocket)
	}
	options.HostRules, err = workload.ParseHostRules(c.Orchestrator.Hosts)
	if err != nil {
		return options, fmt.Errorf("%sHOSTS: %w", envPrefix, err)
	}
	options.ServicePorts, err = function.ParsePortRanges(c.Orchestrator.ServicePorts)
	if err != nil {
		return options, fmt.Errorf("%sSERVICE_PORTS: %w", envPrefix, err)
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
		tokens[keygen.AgentTokenFile] = &c.agentToken
	}
	for name, token := range tokens {
		*token, err = secretfile.Read(c.Identity.SecretsDir, name)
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
	kube.SetClientLogger(options.Log)
	driver, err := kube.New(kube.Options{
		Kubeconfig:   c.Orchestrator.Kubeconfig,
		OwnNamespace: c.Orchestrator.OwnNamespace,
		Namespaces:   c.Orchestrator.Namespaces,
		ServicePorts: options.ServicePorts,
		Jobs:         parseJobsSetting(c.Orchestrator.Jobs, options.Log),
		JobProblems:  jobsSettingProblems(c.Orchestrator.Jobs),
		Log:          options.Log,
	})
	if err != nil {
		return fmt.Errorf("%sORCHESTRATOR=%s: %w", envPrefix, kindKubernetes, err)
	}
	options.Orchestrator = driver
	options.Namespace = driver.Namespace()
	options.WatchedNamespaces = driver.WatchedNamespaces()
	options.DefaultNamespace = strings.TrimSpace(c.Orchestrator.Default)
	options.RunElection = driver.Elector(options.Name + "_" + rand.Text()).Run
	return checkDefaultNamespace(options)
}

// checkDefaultNamespace refuses a default namespace in which no name can ever exist.
func checkDefaultNamespace(options *app.Options) error {
	name, watched := options.DefaultNamespace, options.WatchedNamespaces
	switch {
	case name == "", name == options.Namespace:
		return nil
	case !environment.IsValidNamespace(name):
		return fmt.Errorf("%sDEFAULT_NAMESPACE: %q is not the name of one namespace, such as production", envPrefix, name)
	case !slices.Contains(watched, name) && !slices.Contains(watched, "*"):
		return fmt.Errorf("%[1]sDEFAULT_NAMESPACE: %[2]s is not watched; add it to %[1]sNAMESPACES", envPrefix, name)
	}
	return nil
}
