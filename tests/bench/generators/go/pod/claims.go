package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"time"

	coterie "coterie.dev/client/go"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	shards = 3
	// The length of Coterie's default session.
	etcdLeaseSeconds = 5
	// The shortest interval of pings that gRPC allows.
	etcdPingInterval = 10 * time.Second
	etcdTimeout      = 3 * time.Second
)

// startCoterie keeps claiming the lead, a lock and shards.
func startCoterie(name, endpoint string) putFunc {
	ctx, client := context.Background(), must(coterie.Dial(endpoint))
	go repeat(ctx, func() error {
		return client.Group("app").Lead(ctx, coterie.JoinOptions{}, func(ctx context.Context, term coterie.Term) error {
			return hold("lead", term, ctx.Done())
		})
	})
	go repeat(ctx, func() error {
		guard, err := client.Lock(name).Acquire(ctx)
		if err != nil {
			return err
		}
		return hold("lock", guard.Token(), guard.Lost())
	})
	go repeat(ctx, func() error {
		options := coterie.ShardOptions{RebalanceDelay: new(time.Duration)}
		return client.Group("work").OwnShards(ctx, shards, options, func(ctx context.Context, shard *coterie.Shard) error {
			return hold("shard", shard.Fence().Token, ctx.Done())
		})
	})

	entries := client.Map("load")
	return func(ctx context.Context, key string, value []byte) error {
		_, err := entries.Put(ctx, key, value)
		return err
	}
}

// startEtcd keeps claiming the lead and a lock.
func startEtcd(name, endpoints, certificates string) putFunc {
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(must(os.ReadFile(certificates + "/ca.pem")))
	identity := must(tls.LoadX509KeyPair(certificates+"/tls.pem", certificates+"/tls.key"))
	client := must(etcd.New(etcd.Config{
		Endpoints:            strings.Split(endpoints, ","),
		TLS:                  &tls.Config{RootCAs: authorities, Certificates: []tls.Certificate{identity}},
		DialKeepAliveTime:    etcdPingInterval,
		DialKeepAliveTimeout: etcdTimeout,
	}))

	go repeat(context.Background(), func() error { return runEtcdSession(client, name) })
	return func(ctx context.Context, key string, value []byte) error {
		_, err := client.Put(ctx, "load/"+key, string(value))
		return err
	}
}

func runEtcdSession(client *etcd.Client, name string) error {
	granting, cancel := context.WithTimeout(context.Background(), etcdTimeout)
	defer cancel()
	lease, err := client.Grant(granting, etcdLeaseSeconds)
	if err != nil {
		return err
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(etcdLeaseSeconds), concurrency.WithLease(lease.ID))
	if err != nil {
		return err
	}

	ctx := session.Ctx()
	claim := func(kind string, acquire func() error) {
		repeat(ctx, func() error {
			if err := acquire(); err != nil {
				return err
			}
			return hold(kind, int64(lease.ID), session.Done())
		})
	}
	go claim("lead", func() error { return concurrency.NewElection(session, "app").Campaign(ctx, name) })
	go claim("lock", func() error { return concurrency.NewMutex(session, name).Lock(ctx) })

	<-session.Done()
	go session.Close()
	return nil
}

func hold(kind string, token any, lost <-chan struct{}) error {
	report(kind+"+", token)
	<-lost
	report(kind+"-", token)
	return nil
}

func repeat(ctx context.Context, attempt func() error) {
	for ; ctx.Err() == nil; time.Sleep(retryPause) {
		if err := attempt(); err != nil {
			report("error", err)
		}
	}
}
