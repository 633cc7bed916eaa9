package userinput

import (
	"errors"
	"time"
)

// DurationFlag is the value of a command-line flag that is parsed with Duration. A number needs a unit.
type DurationFlag time.Duration

// Set implements flag.Value.
func (d *DurationFlag) Set(text string) error {
	value, ok := Duration(text, 0)
	if !ok {
		return errors.New("expected a duration with a unit, such as 90s, 1h30m or 2d")
	}
	*d = DurationFlag(value)
	return nil
}

// String implements flag.Value. Zero is "0", which help texts do not show as a default.
func (d *DurationFlag) String() string {
	if *d == 0 {
		return "0"
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (*DurationFlag) Type() string { return "duration" }
