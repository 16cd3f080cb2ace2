// Command chat is a chat application on VIPKV, to be read and copied. It uses only the Go SDK, and keeps no state of its
// own, so any number of its servers can share a cluster.
//
//	rooms.go        public and private rooms and direct messages, each of which is a conversation
//	messages.go     how messages are sent, read, edited and recalled
//	threads.go      replies, and who hears of them
//	mentions.go     mentions and mute
//	annotations.go  reactions, titles and notices
//	users.go        who is known, and the aliases that keep names erasable
//	typing.go       who is typing
//	events.go       how a page stays up to date
//	request.go      the calls that a page can make
//	server.go       the HTTP server
//	legacy.go       the data of earlier releases
//	assistant.go    a bot that answers with the output of a command
//	web/            the page
//
// It has no sign-in: users are who they say they are. So it listens on loopback only.
//
// How to run it: make chat. docs/develop/chat.md has more.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "chat:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	endpoints := flag.String("endpoints", os.Getenv("VIPKV_ENDPOINTS"), "`addresses` of nodes, with commas (default $VIPKV_ENDPOINTS)")
	adminFile := flag.String("admin-credential", "", "`file` with the admin credential, to create the tenants")
	tenants := flag.String("tenants", "acme,globex", "`names` of the tenants, with commas")
	port := flag.Int("port", 0, "`port` on 127.0.0.1 (default: a free one)")
	command := flag.String("assistant", "", "shell `command` that reads a conversation and prints an answer (default: the assistant says how to connect one)")
	nodePID := flag.Int("node-pid", 0, "`process` of a node on this machine, which the first screen invites the visitor to kill")
	flag.Parse()
	if *endpoints == "" || *adminFile == "" || flag.NArg() > 0 {
		return errors.New("usage: chat -endpoints HOST:PORT -admin-credential FILE; make chat also starts a cluster")
	}
	secret, err := os.ReadFile(*adminFile)
	if err != nil {
		return err
	}
	admin, err := client.Open(ctx, client.Options{Endpoints: strings.Split(*endpoints, ","),
		Credential: strings.TrimSpace(string(secret)), Timeout: 30 * time.Second})
	if err != nil {
		return err
	}
	defer admin.Close()

	s := &server{tenants: map[string]rooms{}, hasAssistant: *command != "", nodePID: *nodePID,
		log: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	for name := range strings.SplitSeq(*tenants, ",") {
		c, revoke, err := openTenant(ctx, admin, name)
		if err != nil {
			return fmt.Errorf("tenant %q: %w", name, err)
		}
		defer revoke()
		s.order = append(s.order, name)
		if s.tenants[name], err = openRooms(ctx, c, "Welcome to "+name+"!"); err != nil {
			return fmt.Errorf("tenant %q: %w", name, err)
		}
	}
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", *port))
	if err != nil {
		return err
	}
	g, groupCtx := errgroup.WithContext(ctx)
	for name, r := range s.tenants {
		g.Go(func() error { return assistant{r, *command, s.log.With("tenant", name)}.run(groupCtx) })
	}
	web := &http.Server{Handler: s.handler(), ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(groupCtx, func() { _ = web.Close() })() // browsers send again what got no answer
	g.Go(func() error { return web.Serve(listener) })
	link := "http://" + listener.Addr().String()
	if console := os.Getenv("VIPKV_CONSOLE_LINK"); console != "" { // it holds a secret; see web/tour.js
		link += "/#console=" + url.QueryEscape(console)
	}
	fmt.Printf("Open %s in two windows. Ctrl-C stops the chat.\n", link)
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// openTenant creates a tenant unless it exists, and returns a client with a new credential of it. A real application
// would get its credentials from its operator, and never see the admin's.
func openTenant(ctx context.Context, admin *client.Client, name string) (c *client.Client, revoke func(), err error) {
	if _, _, err := admin.Admin().CreateTenant(ctx, name); err != nil && status.Code(err) != codes.AlreadyExists {
		return nil, nil, err
	}
	owner := client.Owner{Tenant: name}
	created, err := admin.Admin().CreateCredential(ctx, owner, "chat")
	if err != nil {
		return nil, nil, err
	}
	return admin.WithCredential(created.Credential), func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		if err := admin.Admin().RevokeCredential(ctx, owner, created.Info.Id); err != nil {
			fmt.Fprintf(os.Stderr, "chat: credential %s of %s stays valid: %v\n", created.Info.Id, name, err)
		}
	}, nil
}
