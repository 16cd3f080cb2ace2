package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/printable"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// The exit codes. ExitCodes describes each.
const (
	ExitOK          = 0
	ExitOther       = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitConflict    = 4
	ExitDenied      = 5
	ExitUnavailable = 6
	ExitAmbiguous   = 7
	ExitDirectory   = 8
	ExitCorrupt     = 9
	ExitDiskFull    = 10
	ExitVerdict     = 11
	ExitProblems    = 12
	ExitQuotaFull   = 13
)

// exitCodeInfo is a row of the table that `vipkv help exit-codes` prints.
type exitCodeInfo struct{ Name, description string }

// ExitCodes returns the name and description of each exit code. The index is the exit code.
func ExitCodes() []exitCodeInfo {
	return []exitCodeInfo{
		ExitOK:          {"ok", "done"},
		ExitOther:       {"error", "any other error"},
		ExitUsage:       {"usage", "unknown flag, command or configuration key, or a bad argument"},
		ExitNotFound:    {"not-found", "the key, record or tenant does not exist"},
		ExitConflict:    {"conflict", "a condition did not hold, or the new object exists already; nothing was written"},
		ExitDenied:      {"denied", "the credential is missing, unknown, or not allowed to do this"},
		ExitUnavailable: {"unavailable", "no node could answer in time; nothing was written; try again"},
		ExitAmbiguous:   {"ambiguous", "a write may or may not have taken effect"},
		ExitDirectory:   {"directory-refused", "the data directory is in use, not this node's, an old copy, or too new"},
		ExitCorrupt:     {"corrupt", "stored data is damaged"},
		ExitDiskFull:    {"disk-full", "there is no space on the disk"},
		ExitVerdict:     {"verdict", "a chaos run found a violation, or did too little to prove anything"},
		ExitProblems:    {"problems", "status, doctor or a command named verify found problems"},
		ExitQuotaFull:   {"quota-full", "a conditional write was refused, because the tenant is at its storage quota"},
	}
}

func NewExitCodes() *cobra.Command {
	var text strings.Builder
	text.WriteString("Every command ends with one of these codes. With --json, the field \"code\" of an\n" +
		"error has the code's name.\n\n")
	for code, info := range ExitCodes() {
		fmt.Fprintf(&text, "  %2d  %-18s %s\n", code, info.Name, info.description)
	}
	return &cobra.Command{Use: "exit-codes", Short: "The exit codes and their meaning", Long: text.String()}
}

// Error is an error with an exit code and a hint for the user.
type Error struct {
	Code int
	Hint string
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Usagef returns an error with the exit code ExitUsage. The hint, if not empty, is printed below the message.
func Usagef(hint, format string, args ...any) error {
	return &Error{Code: ExitUsage, Hint: hint, Err: fmt.Errorf(format, args...)}
}

// Failf is like Usagef, with the given exit code.
func Failf(code int, hint, format string, args ...any) error {
	return &Error{Code: code, Hint: hint, Err: fmt.Errorf(format, args...)}
}

// WriteError returns the error of a write. A full quota has the exit code of a conflict, but a script would take that for
// a failed condition, and drop the write as already stored. So a conditional write gets another code.
func WriteError(err error, conditional bool) error {
	if _, full := errors.AsType[*rpcerr.QuotaFullError](err); full && conditional {
		return &Error{Code: ExitQuotaFull, Err: err}
	}
	return err
}

// MessageOf returns the text of an error, without the prefix of a gRPC status.
func MessageOf(err error) string {
	return strings.ReplaceAll(err.Error(), "rpc error: code = "+status.Code(err).String()+" desc = ", "")
}

// Report prints err and returns its exit code.
func Report(w io.Writer, err error, asJSON bool) int {
	code, hint := Explain(err)
	message, callID := MessageOf(err), client.CallID(err)
	if asJSON {
		e := map[string]any{"code": ExitCodes()[code].Name, "exit": code, "message": message}
		if hint != "" {
			e["hint"] = hint
		}
		if callID != "" {
			e["call_id"] = callID
		}
		if encodeErr := json.NewEncoder(w).Encode(map[string]any{"error": e}); encodeErr == nil {
			return code
		}
	}
	fmt.Fprintf(w, "vipkv: %s\n", strings.ReplaceAll(printable.Text(message), "\n", "\n  "))
	if hint != "" {
		fmt.Fprintf(w, "hint: %s\n", printable.Text(hint))
	}
	if callID != "" {
		fmt.Fprintf(w, "details: vipkv call show %s\n", callID)
	}
	return code
}

// Explain returns the exit code of an error and a hint for the user.
func Explain(err error) (code int, hint string) {
	var cli *Error
	if errors.As(err, &cli) {
		return cli.Code, cli.Hint
	}
	if code, hint, ok := explainTyped(err); ok {
		return code, hint
	}
	if code, hint, ok := explainLocal(err); ok {
		return code, hint
	}
	switch status.Code(err) {
	case codes.NotFound, codes.OutOfRange:
		return ExitNotFound, ""
	case codes.AlreadyExists, codes.FailedPrecondition:
		return ExitConflict, ""
	case codes.Unauthenticated:
		return ExitDenied, "the credential must belong to this cluster, and be neither expired nor revoked"
	case codes.PermissionDenied:
		if strings.Contains(err.Error(), ` role "`) { // only the roles of tenants are quoted
			return ExitDenied, "vipkv tenant role show lists what a role permits"
		}
		return ExitDenied, "use a tenant's credential for its data, and the admin credential for administration"
	case codes.InvalidArgument:
		return ExitUsage, ""
	case codes.Unimplemented:
		return ExitOther, "the node runs an older release, which lacks this call: vipkv upgrade status"
	case codes.DataLoss:
		return ExitCorrupt, ""
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted:
		return ExitUnavailable, "check --endpoints and that the nodes run: vipkv status"
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return ExitUnavailable, "raise --timeout, or check the nodes: vipkv status"
	}
	return ExitOther, ""
}

// explainTyped returns the exit code and hint for an error of package rpcerr or client. ok is false for all other
// errors. An AmbiguousError takes precedence over other errors in the chain.
func explainTyped(err error) (code int, hint string, ok bool) {
	var ambiguous *rpcerr.AmbiguousError
	if errors.As(err, &ambiguous) {
		return ExitAmbiguous, "read the data to see whether the write took effect, before you write again", true
	}
	if errors.Is(err, client.ErrNotFound) {
		return ExitNotFound, "", true
	}
	var typed rpcerr.Error
	if !errors.As(err, &typed) {
		return 0, "", false
	}
	switch e := typed.(type) {
	case *rpcerr.ConditionFailedError:
		return ExitConflict, "vipkv kv get --json shows the key's version; use version_text, because jq and JavaScript round the number", true
	case *rpcerr.StreamConflictError:
		return ExitConflict, "vipkv stream head shows the stream's last record and its epoch", true
	case *rpcerr.RequestReusedError, *rpcerr.QuotaFullError:
		return ExitConflict, "", true
	case *rpcerr.InvalidArgumentError:
		if e.Field == "user" {
			hint = "give --user, or use a token from vipkv token sign --user whose role allows the action member"
		}
		return ExitUsage, hint, true
	case *rpcerr.TooLargeError:
		return ExitUsage, "", true
	case *rpcerr.BelowFloorError:
		return ExitNotFound, fmt.Sprintf("start reading at record %d", e.FloorSeq), true
	case *rpcerr.GapError:
		return ExitNotFound, "start again with --initial-state and without the token or the cursor's key; " +
			"`vipkv tenant set NAME --history` keeps changes for longer", true
	case *rpcerr.BelowSafePointError:
		return ExitNotFound, "read at a newer timestamp, or start the scan again", true
	case *rpcerr.NotMemberError:
		return ExitDenied, "check the conversation's name; vipkv conversation add NAME USER makes a user a member", true
	case *rpcerr.ReadOnlyError:
		return ExitDenied, "vipkv conversation add NAME USER, without --read-only, lets the member write", true
	case *rpcerr.NotSenderError:
		return ExitDenied, "a back end changes any message with vipkv stream replace or vipkv stream redact", true
	case *rpcerr.TenantStateError:
		return ExitDenied, "", true
	case *rpcerr.NotPrimaryError:
		return ExitUnavailable, "", true
	case *rpcerr.IntegrityError:
		return ExitCorrupt, "the value was changed or moved outside of vipkv; restore it from a backup", true
	case *rpcerr.DiskFullError:
		return ExitDiskFull, "free disk space on these nodes, delete data, or add a node", true
	case *rpcerr.KeyUnavailableError:
		return ExitUnavailable, "check the key service", true
	case *rpcerr.ThrottledError, *rpcerr.TailFullError:
		return ExitUnavailable, "try again later, or send fewer requests", true
	case *rpcerr.NotLeaderError, *rpcerr.StaleEpochError:
		return ExitUnavailable, "the range has no leader now; vipkv status shows details", true
	}
	return ExitOther, "", true
}

// explainLocal returns the exit code and hint for an error that arises on this machine, such as a disk error. ok is
// false for all other errors.
func explainLocal(err error) (code int, hint string, ok bool) {
	var integrity *encryption.IntegrityError
	switch {
	case errors.Is(err, engine.ErrLocked):
		return ExitDirectory, "stop the other process, or choose another --data", true
	case errors.Is(err, engine.ErrForeignDir):
		return ExitDirectory, "choose an empty directory for --data", true
	case errors.Is(err, node.ErrWrongKeyfile):
		return ExitDirectory, "use the keyfile of the cluster that the directory belongs to", true
	case errors.Is(err, node.ErrOldCopy):
		return ExitDirectory, "vipkv cluster restore makes a new cluster from copies", true
	case errors.Is(err, node.ErrPrerelease):
		return ExitDirectory, "the directory is unchanged: create a new cluster, " +
			"and load the data into it with vipkv migrate", true
	case errors.Is(err, engine.ErrNewerFormat):
		return ExitDirectory, "use the version of vipkv that wrote the directory, or a newer one", true
	case errors.Is(err, node.ErrDiskOutage):
		return ExitOther, "start the node again when the disk is back; if that does not happen, replace the node", true
	case errors.Is(err, engine.ErrCorrupt), errors.As(err, &integrity):
		return ExitCorrupt, "replace this node: move its data and identity directories away, let it join again " +
			"(vipkv node join), then remove its old id (vipkv node remove); if no other node has the data, " +
			"restore a backup (vipkv restore --all) or a copy (vipkv cluster restore)", true
	case errors.Is(err, identity.ErrDamaged):
		return ExitCorrupt, "the data is not affected: move the identity directory away, and let the node join " +
			"again with a token from vipkv node join-token create --node ID; a single node gets a new " +
			"identity from vipkv cluster restore", true
	case errors.Is(err, engine.ErrDiskFull), errors.Is(err, syscall.ENOSPC):
		return ExitDiskFull, "free space, then start again", true
	case errors.Is(err, syscall.EIO):
		return ExitOther, "replace the disk, remove the identity directory, and let the node join again: " +
			"the other nodes have the data", true
	case errors.Is(err, syscall.ENOTDIR):
		return ExitOther, "the path has a file where a directory is needed; choose another path", true
	case errors.Is(err, syscall.EADDRINUSE):
		return ExitOther, "another process uses this address; choose another one", true
	case errors.Is(err, os.ErrPermission):
		return ExitOther, "check the owner and permissions of the file and its directory", true
	}
	return 0, "", false
}
