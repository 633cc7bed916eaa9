package settings

import (
	"fmt"
	"log/slog"
	"strings"
)

// Log holds the logging settings. Every program has it as a field of its configuration.
type Log struct {
	Level  Level  `env:"LOG_LEVEL" shared:"true" envDefault:"info" alias:"Logging__LogLevel__SlimFaas,Logging__LogLevel__Default" doc:"Minimum level to log: debug, info, warn or error."`
	Format string `env:"LOG_FORMAT" shared:"true" doc:"Log format: json or text. If empty, text on a terminal and json otherwise."`
}

// Validate implements Validator.
func (l *Log) Validate() error {
	switch l.Format {
	case "", "json", "text":
		return nil
	}
	return fmt.Errorf("reading LOG_FORMAT=%q: expected json or text", l.Format)
}

// Level is a slog.Leveler that also parses the level names of .NET, such as "Information".
type Level slog.Level

var _ slog.Leveler = Level(0)

// Level implements slog.Leveler.
func (l Level) Level() slog.Level { return slog.Level(l) }

// String returns slog's name for the level, in lower case.
func (l Level) String() string { return strings.ToLower(slog.Level(l).String()) }

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Level) UnmarshalText(word []byte) error {
	switch strings.ToLower(strings.TrimSpace(string(word))) {
	case "trace":
		*l = Level(slog.LevelDebug)
	case "information":
		*l = Level(slog.LevelInfo)
	case "warning":
		*l = Level(slog.LevelWarn)
	case "critical", "none":
		*l = Level(slog.LevelError)
	default:
		var level slog.Level
		if err := level.UnmarshalText(word); err != nil {
			return fmt.Errorf("%q is not one of debug, info, warn, error", word)
		}
		*l = Level(level)
	}
	return nil
}
