package wire

import "testing"

// These constants read like messages, but are codes: they are stored, or compared by programs of other releases.
func TestCodesThatReadLikeMessagesStay(t *testing.T) {
	t.Parallel()
	for got, want := range map[string]string{
		ReasonConnectionReset:  "connection reset by the function",
		ReasonConnectionClosed: "the function closed the connection without a response",
		DetailUnknownOp:        "operation is empty, or not known to this node",
		PublishKeyStored:       "key stored",
		PublishKeyRepeated:     "key repeated",
		PublishKeyOverQuota:    "key over quota",
	} {
		if got != want {
			t.Errorf("%q must stay %q", got, want)
		}
	}
}
