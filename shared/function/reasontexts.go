package function

// These texts appear in API responses. Programs decide by the codes beside them.
const (
	// ReasonIdle is the reason for an awake function that is only waiting for its idle timeout.
	ReasonIdle = "it was active within its idle time"
	// ReasonAsleep is the reason for a function that is asleep because nothing needs it.
	ReasonAsleep = "it sleeps: nobody calls it"
	// ReasonPrivatePath says why a subscriber did not get an event.
	ReasonPrivatePath = "skipped: the publisher is external, and SlimFaas/PathsStartWithVisibility makes the path private"
	// ReasonPublisherRefused is like ReasonPrivatePath.
	ReasonPublisherRefused = "skipped: SlimFaas/RequireKey or SlimFaas/Host refuses the publisher, and the subscription " +
		"does not say Public:"
)

// HowToStartStopped names the commands that end a manual stop. `slimfaas wake` is not among them, because it fails
// after `docker compose stop`, which has stopped the dependencies too.
const HowToStartStopped = "`docker compose start` in its project's directory, or `docker start`"
