package operate

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/operate/backup"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/program/progress"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const backupHelp = `Copy everything that is committed when the command starts from the leader to FILE, with the
installation ID, the index of the last entry and a checksum. The queue keeps serving. The backup
contains payloads, so FILE is created readable only by its owner. It appears only when complete,
so even with --force, a failed backup leaves the previous one in place.

"slimfaas queue backup" finds the installation of "slimfaas up" by itself. For Kubernetes, add -n.

With - as FILE, write to standard output. Then only exit status 0 shows that the backup is complete,
and you must restrict access to it yourself. Verify a backup with "queue inspect FILE".

With --salvage, no node needs to run: copy what is intact from a damaged data directory or backup,
which is not changed, and print what is lost.

Examples:
  queue backup queue.backup
  queue backup -n slimfaas-system --force queue.backup
  (umask 077; queue backup - > queue.backup.new && mv queue.backup.new queue.backup)
  queue backup --salvage /data salvaged.backup
`

const restoreHelp = `Restore FILE, or standard input for -, into the empty data directory of this node (QUEUE_NAME,
QUEUE_MEMBERS). Stop the cluster first, and restore the same FILE on every member of QUEUE_MEMBERS
before starting any of them. Calls accepted after the backup are lost, and calls that finished after
it run again. The installation keeps its ID, so never run it alongside the original.
A member that misses the restore stops when it returns. Run "queue rejoin" on that member.

With --move-aside, existing data is moved to a subdirectory before-restore-* once FILE is verified.

Examples:
  queue restore queue.backup
`

// stdioPath is the file argument that selects standard input or output.
const stdioPath = "-"

// runBackup implements the "queue backup" command. In its output, "installation" is the cluster's unique ID,
// and "entry" and "term" give the backup's position in the Raft log.
func runBackup(ctx context.Context, inv *invocation) error {
	path, err := inv.fileArg()
	if err != nil {
		return err
	}
	if _, err := os.Stat(path); path != stdioPath && err == nil && !inv.force {
		return fmt.Errorf("%s already exists; use --force to replace it", path)
	}
	if inv.namespace != "" && inv.salvageSource+inv.apiEndpoints != "" {
		return usagef("-n cannot be combined with --api or --salvage")
	}
	if inv.salvageSource != "" {
		return inv.salvageTo(path)
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	start := time.Now()
	indicator := progress.Start(inv.Err, "Backing up")
	summaryOut := inv.Out
	if path == stdioPath {
		summaryOut = inv.Err
	}
	header, err := inv.backUp(ctx, path, indicator)
	indicator.Stop()
	if err != nil {
		return err
	}
	fmt.Fprintf(summaryOut, "backed up installation %s up to entry %d (term %d) from %s: %d bytes in %s\n",
		header.Installation, header.Index, header.Term, header.Node, header.Size,
		time.Since(start).Round(time.Millisecond))
	return nil
}

// backUp copies a backup from the source that the flags select to path.
func (inv *invocation) backUp(
	ctx context.Context, path string, indicator *progress.Indicator,
) (header backup.Header, err error) {
	if inv.namespace != "" {
		if path == stdioPath {
			return inv.downloadWithKubectl(ctx, inv.Out)
		}
		return saveBackup(path, func(f io.Writer) (backup.Header, error) { return inv.downloadWithKubectl(ctx, f) })
	}
	client, err := inv.newClient()
	if err != nil {
		return header, err
	}
	if path == stdioPath {
		return backUpToStream(ctx, client, inv.Out, indicator)
	}
	err = client.retryOnLeader(ctx, func(
		ctx context.Context, leader wireconnect.AdminServiceClient, _ *wire.NodeResponse, _ []nodeStatus,
	) (done bool, err error) {
		header, err = saveBackup(path, func(f io.Writer) (backup.Header, error) {
			return downloadBackup(ctx, client, leader, f, indicator)
		})
		var rpcErr *connect.Error
		return !errors.As(err, &rpcErr), err // retry only RPC errors, not local ones such as a full disk
	})
	return header, err
}

// saveBackup replaces the file at path only if download succeeds. Each run has its own temporary file, so that runs
// that overlap cannot mix their bytes.
func saveBackup(path string, download func(io.Writer) (backup.Header, error)) (backup.Header, error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.partial")
	if err != nil {
		return backup.Header{}, fmt.Errorf("creating the backup file: %w", err)
	}
	header, err := download(backupFile{f})
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return header, errors.Join(err, os.Remove(f.Name()))
	}
	return header, syncDir(filepath.Dir(path))
}

// backupFile is a file that a backup is written to.
type backupFile struct{ *os.File }

// checkRoom returns an error if dst is a file on a disk that the backup would fill. The queue may use that disk too.
func checkRoom(dst io.Writer, header backup.Header) error {
	f, ok := dst.(backupFile)
	if !ok {
		return nil
	}
	dir := filepath.Dir(f.Name())
	space, _ := disk.Stat(dir) // a disk that cannot be measured passes
	if err := space.CheckRoom(int64(header.Size)); err != nil {
		return fmt.Errorf("the backup does not fit in %s: %w", dir, err)
	}
	return nil
}

// countingWriter counts the bytes written to dst.
type countingWriter struct {
	dst          io.Writer
	bytesWritten int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.dst.Write(p)
	c.bytesWritten += int64(n)
	return n, err
}

// backUpToStream downloads a backup to out. It retries only while nothing has been written.
func backUpToStream(
	ctx context.Context, client *clusterClient, out io.Writer, indicator *progress.Indicator,
) (header backup.Header, err error) {
	counter := &countingWriter{dst: out}
	err = client.retryOnLeader(ctx, func(
		ctx context.Context, leader wireconnect.AdminServiceClient, _ *wire.NodeResponse, _ []nodeStatus,
	) (bool, error) {
		var err error
		header, err = downloadBackup(ctx, client, leader, counter, indicator)
		return err == nil || counter.bytesWritten > 0, err
	})
	return header, err
}

// downloadBackup streams one backup from the leader to dst in the backup file format, and verifies its
// checksum.
func downloadBackup(
	ctx context.Context, client *clusterClient, leader wireconnect.AdminServiceClient, dst io.Writer,
	indicator *progress.Indicator,
) (header backup.Header, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := leader.Backup(ctx, newRequest(client, &wire.BackupRequest{}))
	if err != nil {
		return header, err
	}
	defer func() { _ = stream.Close() }() // fully read or abandoned
	if !stream.Receive() {
		return header, streamEndError(stream.Err())
	}
	h := stream.Msg().GetHeader()
	if h == nil {
		return header, fmt.Errorf("the stream does not begin with a header: %w", backup.ErrInvalid)
	}
	header = backup.Header{
		Installation:  h.GetInstallation(),
		Node:          h.GetNode(),
		Version:       h.GetVersion(),
		Index:         h.GetIndex(),
		Term:          h.GetTerm(),
		Size:          h.GetSize(),
		CreatedUnixMs: h.GetCreatedUnixMs(),
	}
	if err := checkRoom(dst, header); err != nil {
		return header, err
	}
	backupWriter, err := backup.NewWriter(dst, header)
	if err != nil {
		return header, err
	}
	indicator.StartTransfer(int64(header.Size))
	checksum := sha256.New()
	sink := io.MultiWriter(backupWriter, checksum, indicator)
	for stream.Receive() {
		if trailer := stream.Msg().GetEnd(); trailer != nil {
			if !bytes.Equal(trailer.GetSha256(), checksum.Sum(nil)) {
				return header, fmt.Errorf("checksum mismatch in the received data: %w", backup.ErrInvalid)
			}
			return header, backupWriter.Close()
		}
		if _, err := sink.Write(stream.Msg().GetData()); err != nil {
			return header, fmt.Errorf("writing the backup: %w", err)
		}
	}
	return header, streamEndError(stream.Err())
}

// streamEndError returns the error for a backup stream that stopped before its final message. err may be nil.
func streamEndError(err error) error {
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("receiving the backup: %w", err)
}

// runRestore implements the "queue restore" command. inv.Name and inv.Members come from QUEUE_NAME and
// QUEUE_MEMBERS.
func runRestore(_ context.Context, inv *invocation) error {
	path, err := inv.fileArg()
	if err != nil {
		return err
	}
	if inv.Name == "" {
		return usagef("QUEUE_NAME is not set")
	}
	isMember := false
	for _, m := range inv.Members {
		isMember = isMember || m.Name == inv.Name
	}
	if !isMember {
		return usagef("%s (QUEUE_NAME) is not listed in QUEUE_MEMBERS", inv.Name)
	}
	source := inv.In
	if path != stdioPath {
		f, err := os.Open(path)
		if err != nil {
			return fmt.Errorf("opening the backup: %w", err)
		}
		defer f.Close()
		source = f
	}
	stateReader, err := backup.NewReader(source)
	if err != nil {
		return err
	}
	h := stateReader.Header
	if h.Index == 0 || h.Term == 0 {
		return fmt.Errorf("the backup ends at entry %d of term %d: %w", h.Index, h.Term, backup.ErrInvalid)
	}
	if err := raftnode.CheckReplaceable(inv.dataDir, inv.Name); err != nil {
		return err
	}
	restoreInto := func(dir string) error {
		return withSalvageAdvice(raftnode.Restore(dir, inv.Name, inv.Members, h.Index, h.Term, stateReader, inv.log))
	}
	if inv.keepOldData {
		if err := raftnode.CheckMovable(inv.dataDir, filepath.Base(path)); err != nil {
			return err
		}
		// Restore into a staging directory, and move the old data to a
		// subdirectory only if that succeeds.
		oldDataDir, err := replaceContents(inv.dataDir, restoreInto)
		if err != nil {
			return err
		}
		if oldDataDir != "" {
			inv.printLine("the old data is in %s", oldDataDir)
		} else {
			inv.printLine("%s had no data; if you expected some, check QUEUE_DATA_DIR", inv.dataDir)
		}
	} else if err := restoreInto(inv.dataDir); errors.Is(err, raftnode.ErrDirNotEmpty) {
		return fmt.Errorf("%w (--move-aside keeps the old data in a subdirectory)", err)
	} else if err != nil {
		return fmt.Errorf("%w (retry with --move-aside)", err)
	}
	inv.printLine("restored %s for node %s: installation %s as of entry %d, %s",
		inv.dataDir, inv.Name, h.Installation, h.Index, time.UnixMilli(h.CreatedUnixMs).UTC().Format(time.RFC3339))
	inv.printLine("restore the same file on every other member, then start all of them")
	return nil
}
