package copies

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto/input"
)

// destinationFlags are the flags that name the place of backups.
type destinationFlags struct {
	flag        string // "to" or "from"
	destination string
	s3          store.Options
	env         func(string) string // nil: os.Getenv
}

// Destination returns the flags of a destination that reports outages on standard error, at most once a minute.
func Destination(a *cli.App) *destinationFlags {
	d := &destinationFlags{env: a.Env}
	var noted atomic.Int64
	d.s3.OnRetry = func(cause error) {
		if minute := time.Now().Unix() / 60; noted.Swap(minute) != minute && !a.JSON {
			a.Note(fmt.Sprintf("the S3 server fails; repeating the request for up to %s: %v", input.FormatDuration(d.s3.Retry), cause))
		}
	}
	return d
}

// Add registers the flags. flag is the name of the one that takes the destination.
func (d *destinationFlags) Add(c *cobra.Command, flag string) {
	d.flag = flag
	f := c.Flags()
	f.StringVar(&d.destination, flag, "", "the place of the backups: dir:PATH or s3://BUCKET/PREFIX")
	f.StringVar(&d.s3.Endpoint, "s3-endpoint", "", "URL of the S3 server (env AWS_ENDPOINT_URL)")
	f.StringVar(&d.s3.Region, "s3-region", "", "region of the bucket (env AWS_REGION; default: ask the server)")
	f.StringVar(&d.s3.Addressing, "s3-addressing", store.AddressAuto,
		"where requests name the bucket: path, virtual (in the host name), or auto (as the provider requires)")
	f.StringVar(&d.s3.CAFile, "s3-ca-file", "", "a `FILE` with further certificate authorities, in PEM format (env AWS_CA_BUNDLE)")
	f.DurationVar(&d.s3.Retry, "s3-retry", 10*time.Minute, "how long to repeat a request during an outage of the S3 server")
	f.BoolVar(&d.s3.InstanceCredentials, "s3-instance-credentials", false,
		"use an instance role or web identity by Amazon's protocols, instead of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
}

// Open returns the archive. It makes no request.
func (d *destinationFlags) Open(ctx context.Context) (*archive.Archive, error) {
	hint := "for example --" + d.flag + " dir:/var/backups/vipkv or --" + d.flag + " s3://bucket/vipkv"
	destination := d.destination
	if destination == "" {
		return nil, cli.Usagef(hint, "--%s is missing", d.flag)
	}
	if path, ok := strings.CutPrefix(destination, "dir:"); ok && strings.HasPrefix(path, "~") {
		path, err := cli.ExpandPath(path)
		if err != nil {
			return nil, err
		}
		destination = "dir:" + path
	}
	env, o := d.env, d.s3
	if env == nil {
		env = os.Getenv
	}
	o.Endpoint = cmp.Or(o.Endpoint, env("AWS_ENDPOINT_URL_S3"), env("AWS_ENDPOINT_URL"))
	o.Region = cmp.Or(o.Region, env("AWS_REGION"), env("AWS_DEFAULT_REGION"))
	o.AccessKey, o.SecretKey = strings.TrimSpace(env("AWS_ACCESS_KEY_ID")), strings.TrimSpace(env("AWS_SECRET_ACCESS_KEY"))
	o.SessionToken = strings.TrimSpace(env("AWS_SESSION_TOKEN"))
	if o.CAFile = cmp.Or(o.CAFile, env("AWS_CA_BUNDLE")); o.Retry < 0 {
		return nil, cli.Usagef("", "--s3-retry must not be negative")
	}
	s, err := store.Open(ctx, destination, o)
	if err != nil {
		return nil, cli.Usagef(hint, "%s", err)
	}
	return archive.New(s), nil
}
