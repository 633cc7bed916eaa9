package rpc

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// isKeyHeld reports whether a new call would be blocked, so that no slot is reserved for it in vain. If the key is
// taken afterwards, the state machine refuses the grant.
func (su *submission) isKeyHeld(storedName string, key uint64) (isHeld bool) {
	if key != 0 {
		su.server.config.Node.View(func(m *fsm.Machine) { _, _, isHeld = m.KeyHolder(storedName, key) })
	}
	return isHeld
}

// blockerOf returns the ID of the call that holds the ordering key for which c waits, or nil.
func (s *Server) blockerOf(c fsm.Call) (id []byte) {
	if !c.IsBlocked {
		return nil
	}
	s.config.Node.View(func(m *fsm.Machine) {
		if holder, _, isHeld := m.KeyHolder(c.Function, c.OrderingKey); isHeld && holder != c.ID {
			id = holder[:]
		}
	})
	return id
}

// orderingKeyText returns the key as the caller has sent it. Only the stored request has that.
func orderingKeyText(c fsm.Call, request []byte) string {
	var stored wire.StoredRequest
	if c.OrderingKey == 0 || proto.Unmarshal(request, &stored) != nil {
		return ""
	}
	return stored.OrderingKey()
}

// methodAndPath reduces the beginning of a stored request to a whole one that names it, without query or headers.
func methodAndPath(beginning []byte) []byte {
	method, target := callview.ParseRequestPrefix(beginning)
	path, _, _ := strings.Cut(target, "?")
	encoded, err := proto.Marshal(&wire.StoredRequest{Method: method, Path: path})
	if err != nil { // the path was cut within a character
		return nil
	}
	return encoded
}

// addBlockedKeys names ordering keys for which calls wait in demands, which is indexed by public name.
func (s *Server) addBlockedKeys(demands map[string]*wire.FunctionDemand) {
	keys := s.config.Dispatcher.BlockedKeys()
	holders := make([]fsm.Call, len(keys))
	for i := range keys {
		holders[i] = keys[i].Holder
	}
	for i, holder := range s.toWireCallsWithPreview(holders) {
		holder.RequestPrefix = methodAndPath(holder.GetRequestPrefix())
		holder.LastResponse = ""
		if d := demands[holder.GetFunction()]; d != nil {
			d.BlockedKeys = append(d.BlockedKeys, &wire.BlockedKey{
				Holder:      holder,
				Blocked:     uint64(keys[i].Blocked),
				Stuck:       keys[i].IsStuck,
				FillsWindow: keys[i].FillsWindow,
			})
		}
	}
}
