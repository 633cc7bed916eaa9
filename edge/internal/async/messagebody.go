package async

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// UploadMessageBody uploads the body of a stream message in parts, as for a call, and then passes publish a message
// that refers to them. The parts are dropped if publish reports that the message was refused. An error means that
// publish was not called. It is ErrQueueFull, a *EnqueueError, or a read error. bodyHash, if not nil, gets the body.
func (u *Uploader) UploadMessageBody(
	ctx context.Context, body Body, kind wire.CallerKind, bodyHash *storedrequest.BodyHash,
	publish func(*wire.PublishMessage) (isRefused bool),
) error {
	id := callid.New()
	session, err := u.awaitSession(ctx)
	if err != nil {
		return &EnqueueError{
			id:   id,
			code: wire.Code_CODE_UNAVAILABLE,
			err:  fmt.Errorf("this edge has no session with the queue yet: %w", err),
		}
	}
	up := &upload{Uploader: u, id: id, session: session, callerKind: kind, checksum: crc32.New(crc32cTable)}
	if bodyHash != nil {
		up.bodyHash = bodyHash
	}
	err = up.sendParts(ctx, body)
	if err != nil ||
		publish(&wire.PublishMessage{Id: id[:], Parts: up.partCount, BodySize: up.bytesRead, BodySum: up.checksum.Sum32()}) {
		up.abortUpload(ctx)
	}
	refused, ok := errors.AsType[*EnqueueError](err)
	if ok && refused.code == wire.Code_CODE_FULL && refused.reason != wire.Reason_REASON_DISK {
		return ErrQueueFull
	}
	return err
}
