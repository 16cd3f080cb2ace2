package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// requestTimeout bounds the transfer of one object, with the library's ten attempts.
const requestTimeout = 5 * time.Minute

// s3 is a Store in a bucket. Each object is one PUT, so a killed process leaves no parts of a multipart upload.
type s3 struct {
	client *minio.Client
	bucket string
	prefix string // empty, or ends with a slash
}

func openS3(path string, o Options) (Store, error) {
	bucket, prefix, _ := strings.Cut(path, "/")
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
		return nil, errors.New("an S3 destination needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or --s3-instance-credentials")
	}
	client, err := minio.New(u.Host, &minio.Options{Creds: creds, Secure: u.Scheme == "https", Region: o.Region})
	if err != nil {
		return nil, fmt.Errorf("S3 endpoint %s: %w", u.Host, err)
	}
	return &s3{client: client, bucket: bucket, prefix: prefix}, nil
}

func (s *s3) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

func (s *s3) wrap(action, name string, err error) error {
	switch r := minio.ToErrorResponse(err); {
	case err == nil:
		return nil
	case r.Code == minio.NoSuchKey:
		err = ErrMissing
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		err = ErrShort
	case r.StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(r.Code, "QuotaExceeded"):
		err = fmt.Errorf("%w (%w)", ErrFull, err)
	}
	return fmt.Errorf("%s %s/%s: %w", action, s, name, err)
}

func (s *s3) Put(ctx context.Context, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// A bucket with an object lock demands the MD5 sum.
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)),
		minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true})
	return s.wrap("write", name, err)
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

// get repeats a transfer that breaks off. The library retries only until the headers have arrived.
func (s *s3) get(ctx context.Context, name string, o minio.GetObjectOptions) ([]byte, error) {
	const attempts, reservedBytesMax = 3, 64 << 20
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		body, info, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+name, o)
		if err != nil {
			return nil, s.wrap("read", name, err)
		}
		data := bytes.NewBuffer(make([]byte, 0, min(max(info.Size, 0), reservedBytesMax)+bytes.MinRead))
		_, err = io.Copy(data, body)
		if err = errors.Join(err, body.Close()); err == nil || attempt == attempts {
			return data.Bytes(), s.wrap("read", name, err)
		}
	}
}

func (s *s3) List(ctx context.Context) (objects []Object, err error) {
	for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, s.wrap("list", "", o.Err)
		}
		objects = append(objects, Object{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size, Modified: o.LastModified})
	}
	return objects, ctx.Err() // a cancelled list ends without an error
}

func (s *s3) Delete(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := s.prefix + name
	var versions []string
	for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: key, Recursive: true, WithVersions: true}) {
		if minio.ToErrorResponse(o.Err).StatusCode == http.StatusNotImplemented { // the server knows no versions
			versions = []string{""}
			break
		} else if o.Err != nil {
			return s.wrap("list the versions of", name, o.Err)
		} else if o.Key == key {
			versions = append(versions, o.VersionID)
		}
	}
	errs := []error{ctx.Err()}
	for _, version := range versions {
		err := s.client.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{VersionID: version})
		errs = append(errs, s.wrap("delete version "+version+" of", name, err))
	}
	return errors.Join(errs...)
}
