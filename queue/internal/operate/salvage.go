package operate

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/operate/backup"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
)

// salvageTo implements "queue backup --salvage".
func (inv *invocation) salvageTo(path string) error {
	entries, err := listContents(inv.salvageDir)
	if err != nil {
		return err
	}
	unlock, err := lockFiles(inv.salvageDir, entries)
	if err != nil {
		return err
	}
	defer unlock()
	return withTempDir(func(tempDir string) error {
		state, err := raftnode.Salvage(inv.salvageDir, tempDir, inv.log)
		if err != nil {
			return fmt.Errorf("cannot salvage %s; keep it, and restore an earlier backup with --move-aside: %w",
				inv.salvageDir, err)
		}
		if path == stdioPath {
			err = inv.writeSalvaged(inv.Out, state)
		} else {
			err = inv.saveSalvaged(path, state)
		}
		if err := errors.Join(err, state.Close()); err != nil {
			return err
		}
		fmt.Fprintf(inv.Err, "salvaged installation %s up to entry %d\n", state.Installation, state.Index)
		if state.LastLogIndex > state.Index {
			fmt.Fprintf(inv.Err, "LOST: entries %d to %d. Calls, messages and data written in them are missing, "+
				"and calls that finished in them run again.\n", state.Index+1, state.LastLogIndex)
		} else {
			fmt.Fprintln(inv.Err, "No later entry was found. If the end of the log is damaged, the last writes are lost.")
		}
		return nil
	})
}

// saveSalvaged writes a backup file, which appears only when it is complete.
func (inv *invocation) saveSalvaged(path string, state *raftnode.SalvagedState) error {
	file, err := os.OpenFile(path+".partial", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("creating the backup file: %w", err)
	}
	if err := errors.Join(inv.writeSalvaged(file, state), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return fmt.Errorf("renaming the backup file: %w", err)
	}
	return nil
}

func (inv *invocation) writeSalvaged(dst io.Writer, state *raftnode.SalvagedState) error {
	writer, err := backup.NewWriter(dst, backup.Header{
		Installation: state.Installation, Node: inv.Name, Version: inv.Version, Index: state.Index, Term: state.Term,
		Size: uint64(state.Size), CreatedUnixMs: time.Now().UnixMilli(),
	})
	if err != nil {
		return err
	}
	if _, err := io.Copy(writer, state); err != nil {
		return fmt.Errorf("writing the backup: %w", err)
	}
	return writer.Close()
}
