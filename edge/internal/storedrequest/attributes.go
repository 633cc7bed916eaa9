package storedrequest

import (
	"crypto/subtle"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The queue keeps the attributes of millions of calls in memory, so a path is cut pathMarginBytes beyond the
// function's longest rule, and at maxAttributePathBytes.
const (
	pathMarginBytes       = 64
	maxAttributePathBytes = 1 << 10
)

// EncodeAttributes returns the attributes of an async call to a raw path. A function without path rules needs none,
// because all its paths have the visibility of its root.
func EncodeAttributes(spec *function.Specification, path string) string {
	if len(spec.PathsStartWithVisibility) == 0 {
		return ""
	}
	limit := 0
	for _, rule := range spec.PathsStartWithVisibility {
		limit = max(limit, len(rule.Path)+pathMarginBytes)
	}
	attributes := shortenPath(spec, path, min(limit, maxAttributePathBytes))
	encoded, _ := proto.Marshal(attributes) // the path is not validated, so this cannot fail
	return string(encoded)
}

// shortenPath returns a beginning of path that has its visibility, and otherwise marks the call as private.
func shortenPath(spec *function.Specification, path string, limit int) *wire.CallAttributes {
	if len(path) <= limit {
		return &wire.CallAttributes{Path: path}
	}
	visibility := spec.PathVisibility(path)
	// A cut within an encoded character makes a path invalid, and thus private.
	const longestCharacter = len("%F0%9F%98%80")
	for end := limit; end > limit-longestCharacter; end-- {
		if spec.PathVisibility(path[:end]) == visibility {
			return &wire.CallAttributes{Path: path[:end]}
		}
	}
	return &wire.CallAttributes{Private: true}
}

// CalledPath returns the path whose visibility a stored call has, which is the root if none was stored. If isPrivate
// is set, the call is private whatever the function's rules are.
func CalledPath(call *wire.Call) (path string, isPrivate bool) {
	var attributes wire.CallAttributes
	err := proto.Unmarshal(call.GetAttributes(), &attributes)
	return attributes.GetPath(), err != nil || attributes.GetPrivate()
}

// WithCredentials adds the hash of the submitter's credentials to the result of EncodeAttributes.
func WithCredentials(attributes string, credentialsHash []byte) string {
	encoded, _ := proto.Marshal(&wire.CallAttributes{Credentials: credentialsHash}) // bytes cannot be invalid
	// Concatenated messages decode as one.
	return attributes + string(encoded)
}

// AsWebhook marks the result of EncodeAttributes as that of a call from SlimFaas/AsyncPaths.
func AsWebhook(attributes string) string {
	encoded, _ := proto.Marshal(&wire.CallAttributes{IsWebhook: true}) // a boolean cannot be invalid
	return attributes + string(encoded)
}

// BelongsToOtherCredentials reports whether a call was stored WithCredentials that have another hash. call may be nil.
func BelongsToOtherCredentials(call *wire.Call, credentialsHash []byte) bool {
	var attributes wire.CallAttributes
	if err := proto.Unmarshal(call.GetAttributes(), &attributes); err != nil {
		return true
	}
	stored := attributes.GetCredentials()
	return len(stored) > 0 && subtle.ConstantTimeCompare(stored, credentialsHash) == 0
}
