package raftnode

import (
	"encoding/json"
	"fmt"
	"hash/crc32"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// savedPeerRecord is an entry of peersFile. It has a checksum, because one wrong digit would make a healthy peer
// conclude that it has lost data. Older releases write none.
type savedPeerRecord struct {
	admission.PeerRecord
	Sum *uint32 `json:"sum"`
}

func peerRecordChecksum(name string, r admission.PeerRecord) uint32 {
	encoded, _ := json.Marshal(r) // cannot fail with these fields
	return crc32.ChecksumIEEE(append(encoded, name...))
}

func encodePeerRecords(records map[string]admission.PeerRecord) ([]byte, error) {
	saved := make(map[string]savedPeerRecord, len(records))
	for name, r := range records {
		saved[name] = savedPeerRecord{PeerRecord: r, Sum: new(peerRecordChecksum(name, r))}
	}
	return json.Marshal(saved)
}

func decodePeerRecords(raw []byte) (map[string]admission.PeerRecord, error) {
	var saved map[string]savedPeerRecord
	if err := json.Unmarshal(raw, &saved); err != nil {
		return nil, err
	}
	records := make(map[string]admission.PeerRecord, len(saved))
	for name, r := range saved {
		if r.Sum != nil && *r.Sum != peerRecordChecksum(name, r.PeerRecord) {
			return nil, fmt.Errorf("the record of %q fails its checksum", name)
		}
		records[name] = r.PeerRecord
	}
	return records, nil
}
