package wire

import "google.golang.org/protobuf/proto"

// HolderRequest returns the method and path of the call that holds the key, or "" if the queue has not sent them.
func (k *BlockedKey) HolderRequest() string {
	var request StoredRequest
	if proto.Unmarshal(k.GetHolder().GetRequestPrefix(), &request) != nil || request.GetMethod() == "" {
		return ""
	}
	return request.GetMethod() + " " + request.GetPath()
}
