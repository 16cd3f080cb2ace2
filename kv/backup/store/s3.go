package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/vipkv/vipkv/proto/input"
)

// listKeys is the size of a page of a list. It is Amazon's default, but Aliyun's is 100.
const listKeys = 1000

// s3 is a Store in a bucket. Each object is one PUT, so a killed process leaves no parts of a multipart upload.
type s3 struct {
	client *minio.Client
	bucket string
	prefix string // empty, or ends with a slash
	retrier

	versioned atomic.Pointer[bool] // whether the bucket may have versions; nil until the first deletion
}

func openS3(destination string, o Options) (Store, error) {
	bucket, prefix, _ := strings.Cut(destination, "/")
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("s3://BUCKET/PREFIX: %w", err)
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	u, err := url.Parse(o.Endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("an S3 destination needs the server's URL, such as https://s3.eu-central-1.amazonaws.com, " +
			"in --s3-endpoint or AWS_ENDPOINT_URL")
	}
	creds := credentials.NewStaticV4(o.AccessKey, o.SecretKey, o.SessionToken)
	if o.InstanceCredentials {
		creds = credentials.NewIAM("")
	} else if o.AccessKey == "" || o.SecretKey == "" {
		return nil, errors.New("an S3 destination needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or --s3-instance-credentials; " +
			"profiles and the files in ~/.aws are not read")
	}
	lookup, err := bucketLookup(o.Addressing, u.Hostname(), bucket)
	if err != nil {
		return nil, err
	}
	transport, err := newTransport(u, o)
	if err != nil {
		return nil, err
	}
	// The library needs its second attempt to follow a bucket to its region.
	client, err := minio.New(u.Host, &minio.Options{Creds: creds, Secure: u.Scheme == "https", Region: o.Region,
		BucketLookup: lookup, Transport: transport, MaxRetries: 2})
	if err != nil {
		return nil, fmt.Errorf("S3 endpoint %s: %w", u.Host, err)
	}
	return &s3{client: client, bucket: bucket, prefix: prefix, retrier: retrier{limit: o.Retry, onRetry: o.OnRetry}}, nil
}

// bucketLookup says where requests name the bucket. The library knows that Amazon, Google and Aliyun want it in the host.
func bucketLookup(addressing, host, bucket string) (minio.BucketLookupType, error) {
	switch host = strings.ToLower(host); {
	case addressing == AddressPath:
		return minio.BucketLookupPath, nil
	case addressing == AddressVirtual:
		return minio.BucketLookupDNS, nil
	case addressing != AddressAuto && addressing != "":
		return 0, fmt.Errorf("--s3-addressing is %q, but must be auto, path or virtual", addressing)
	case !strings.HasSuffix(host, ".myqcloud.com") && !strings.HasSuffix(host, ".tencentcos.cn"):
		return minio.BucketLookupAuto, nil
	case strings.HasPrefix(host, bucket+".cos"):
		return 0, fmt.Errorf("the S3 endpoint must not name the bucket; use the host %s", strings.TrimPrefix(host, bucket+"."))
	}
	return minio.BucketLookupDNS, nil // Tencent COS refuses paths
}

func (s *s3) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

func (s *s3) Server() string {
	u := s.client.EndpointURL()
	return strings.TrimSuffix(strings.ToLower(u.Host), map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
}

func (s *s3) wrap(action, name string, err error) error {
	r, _ := errors.AsType[minio.ErrorResponse](err)
	locked := r.StatusCode == http.StatusForbidden && (r.Code == minio.AccessDenied || r.Code == "RetentionPolicyNotMet") ||
		r.Code == "ObjectLocked" || r.Code == "ObjectLockedByBucketPolicy" || r.Code == "FileImmutable" ||
		strings.Contains(r.Message, "WORM")
	switch {
	case err == nil:
		return nil
	case r.Code == minio.NoSuchKey && action == "read":
		err = ErrMissing
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		err = ErrShort
	case r.StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(r.Code, "QuotaExceeded"):
		err = fmt.Errorf("%w (%w)", ErrFull, err)
	case locked && (action == "write" || action == "delete"):
		err = fmt.Errorf("%w (%w)", ErrRefused, err)
	case r.Code == "InvalidObjectState":
		err = fmt.Errorf("%w; %w", err, ErrArchived)
	case action == "read" && (r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusBadRequest),
		action == "list" && r.Code == minio.AccessDenied:
		err = fmt.Errorf("%w (%w)", ErrDenied, err)
	}
	return fmt.Errorf("%s %s/%s: %w", action, s, name, err)
}

func (s *s3) Put(ctx context.Context, name string, data []byte) error {
	return s.wrap("write", name, s.retry(ctx, func() error {
		// A bucket with an object lock demands the MD5 sum.
		_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)),
			minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true})
		return err
	}))
}

func (s *s3) Get(ctx context.Context, name string) ([]byte, error) {
	return s.get(ctx, name, minio.GetObjectOptions{})
}

func (s *s3) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	var o minio.GetObjectOptions
	if err := o.SetRange(offset, offset+length-1); err != nil {
		return nil, s.wrap("read", name, err)
	}
	data, err := s.get(ctx, name, o)
	if err == nil && int64(len(data)) != length {
		return nil, s.wrap("read", name, ErrShort)
	}
	return data, err
}

func (s *s3) get(ctx context.Context, name string, o minio.GetObjectOptions) ([]byte, error) {
	const reservedBytesMax = 64 << 20
	data, tooLong := new(bytes.Buffer), false
	err := s.retry(ctx, func() error {
		body, info, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+name, o)
		if err != nil {
			return err
		}
		if tooLong = info.Size > getBytesMax; tooLong {
			return body.Close()
		}
		data.Reset()
		data.Grow(int(min(max(info.Size, 0), reservedBytesMax)) + bytes.MinRead)
		_, err = io.Copy(data, input.Limit(body, getBytesMax))
		return errors.Join(err, body.Close())
	})
	if tooLong {
		err = fmt.Errorf("it %w of %s", input.ErrTooLong, input.FormatSize(getBytesMax))
	}
	return data.Bytes(), s.wrap("read", name, err)
}

// Has asks for a list, because the answer to a HEAD has no body that tells S3's 404 from a proxy's.
func (s *s3) Has(ctx context.Context, name string) (bool, error) {
	for o, err := range s.List(ctx, name, nil) {
		if err != nil || o.Name == name {
			return err == nil, err
		}
	}
	return false, nil
}

func (s *s3) List(ctx context.Context, prefix string, enter func(string) bool) iter.Seq2[Object, error] {
	return s.list(ctx, prefix, "", enter)
}

func (s *s3) ListFrom(ctx context.Context, folder, start string, enter func(string) bool) iter.Seq2[Object, error] {
	return s.list(ctx, folder, s.prefix+folder+start, enter)
}

func (s *s3) list(ctx context.Context, prefix, afterKey string, enter func(string) bool) iter.Seq2[Object, error] {
	folder, _ := path.Split(prefix)
	return func(yield func(Object, error) bool) {
		options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, StartAfter: afterKey, Recursive: enter != nil, MaxKeys: listKeys, FetchOwner: new(false)}
		err := s.retry(ctx, func() error {
			for o := range s.client.ListObjectsIter(ctx, s.bucket, options) {
				if o.Err != nil {
					return o.Err
				}
				s.answered.Store(true)
				name := strings.TrimPrefix(o.Key, s.prefix)
				if strings.HasSuffix(name, "/") { // a folder
					continue
				}
				options.StartAfter = o.Key // where the next attempt continues
				sub, rest, below := strings.Cut(strings.TrimPrefix(name, folder), "/")
				if below && (enter == nil || strings.Contains(rest, "/") || !enter(sub)) {
					continue
				}
				if !yield(Object{Name: name, Size: o.Size, Modified: o.LastModified}, nil) {
					return nil
				}
			}
			return ctx.Err() // a cancelled list ends without an error
		})
		if err != nil {
			yield(Object{}, s.wrap("list", prefix, err))
		}
	}
}
