package command

import (
	"github.com/slimfaas/slimfaas/queue/internal/app"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

// envPrefix is the prefix of this program's environment variables.
const envPrefix = "QUEUE_"

// Config is the configuration of a queue node, which is read from environment variables.
type Config struct {
	Log settings.Log
	// Node holds the node's name, its data directory and the members of its cluster.
	Node    app.Node
	Listen  app.Listen
	Keep    app.Retention // how long finished calls and dead letters are kept
	Guard   app.Safety    // limits that protect the node
	Profile bool          `env:"PROFILE" doc:"Serve /debug/pprof/ on the admin address."`
}
