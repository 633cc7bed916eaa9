package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/app"
	"github.com/slimfaas/slimfaas/queue/internal/operate"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// operatorConfig is the subset of a node's settings that the operator subcommands need to locate the node.
// Its other settings may be invalid or missing.
type operatorConfig struct {
	Name string `env:"NAME"`
	// The alias tag lists other environment variables that are accepted for this setting.
	DataDir     string      `env:"DATA_DIR" envDefault:"/data" alias:"SlimData__Directory,SLIMDATA_DIRECTORY"`
	Members     app.Members `env:"MEMBERS"`
	SecretsDir  string      `env:"SECRETS_DIR"`
	APIAddress  string      `env:"API_ADDRESS" envDefault:":3263"`
	RaftAddress string      `env:"RAFT_ADDRESS" envDefault:":3262"`
	// RoutesAddress is where the nodes' embedded NATS servers connect to each other.
	RoutesAddress string `env:"ROUTES_ADDRESS" envDefault:":6222"`
	// ElectionTimeout is text, so that an invalid value does not keep an operator from running a command.
	ElectionTimeout string `env:"ELECTION_TIMEOUT"`
}

// runOperatorCommand runs the cluster administration subcommand named by args[0].
func runOperatorCommand(ctx context.Context, args []string, t program.Terminal) error {
	var c operatorConfig
	// Load's first result holds warnings. They are ignored here, because the node logs them when it starts.
	if _, err := settings.Load(envPrefix, &c, t.Environ); err != nil {
		return fmt.Errorf("reading the configuration: %w", err)
	}
	if c.Name == "" {
		c.Name, _ = os.Hostname() // only restore needs the name, and it reports a missing one
	}
	operateSettings := operate.Settings{
		Name:             c.Name,
		DataDir:          c.DataDir,
		SecretsDir:       c.SecretsDir,
		APIListenAddress: c.APIAddress,
		Version:          telemetry.Version,
		// These two convert between the text form in QUEUE_MEMBERS, which package app defines, and
		// raftnode.Member.
		ParseMember: func(text string) (raftnode.Member, error) {
			m, err := app.ParseMember(text)
			return raftnode.Member{
				Name:          m.Name,
				RaftAddress:   m.RaftAddress,
				APIAddress:    m.APIAddress,
				RoutesAddress: m.RoutesAddress,
			}, err
		},
		FormatMembers: func(list []raftnode.Member) string {
			members := make(app.Members, 0, len(list))
			for _, m := range list {
				members = append(members, app.Member{
					Name:          m.Name,
					RaftAddress:   m.RaftAddress,
					APIAddress:    m.APIAddress,
					RoutesAddress: m.RoutesAddress,
				})
			}
			text, _ := members.MarshalText() // never fails
			return string(text)
		},
	}
	operateSettings.ElectionTimeout, _ = time.ParseDuration(c.ElectionTimeout) // the node reports an invalid one
	members := c.Members
	if len(members) == 0 && args[0] == "restore" { // a single-node cluster, as when a node starts without QUEUE_MEMBERS
		members = app.Members{
			{Name: c.Name, RaftAddress: c.RaftAddress, APIAddress: c.APIAddress, RoutesAddress: c.RoutesAddress},
		}
	}
	for _, m := range members {
		operateSettings.Members = append(operateSettings.Members, raftnode.Member{
			Name:          m.Name,
			RaftAddress:   m.RaftAddress,
			APIAddress:    m.APIAddress,
			RoutesAddress: m.RoutesAddress,
		})
	}
	err := operate.Run(ctx, args, operateSettings, operate.Streams{In: t.In, Out: t.Out, Err: t.Err})
	if errors.Is(err, context.Canceled) {
		return errors.Join(err, errors.New("interrupted: run the command again to resume"))
	}
	return err
}
