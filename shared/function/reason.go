package function

import "strings"

// Parts of the scaler's reasons that other programs match on. They must not change, because programs of
// different releases run side by side. DisplayReason translates them for people.
const (
	// ReasonIdle is the reason for an awake function that is only waiting for its idle timeout.
	ReasonIdle = "it was active within its idle time"
	// ReasonAsleepPrefix begins the reason for a function that is asleep.
	ReasonAsleepPrefix = "it sleeps: "
	// ReasonAsleep is the reason for a function that is asleep because nothing needs it.
	ReasonAsleep = ReasonAsleepPrefix + "nobody calls it"
)

var reasonTranslator = strings.NewReplacer(
	ReasonIdle, "idle, waiting for its idle timeout",
	ReasonAsleep, "no recent calls",
	ReasonAsleepPrefix, "",
)

// DisplayReason returns the text to show for a scaler's reason for a replica count. It is meant to appear next
// to the function's state, which it does not repeat. Programs must compare the original reason, not this text.
func DisplayReason(reason string) string { return reasonTranslator.Replace(reason) }
