package main

import (
	"context"
	"errors"

	coterie "coterie.dev/client/go"
)

var shardCalls = table{
	"group.own_shards": func(c *call) (any, error) {
		options := coterie.ShardOptions{
			MaxShards: c.MaxShards, Metadata: c.Metadata, WaitForReady: c.WaitForReady, ConfirmTimeout: duration(c.ConfirmTimeoutMs),
		}
		if delay := duration(c.RebalanceDelayMs); c.RebalanceDelayMs != nil {
			options.RebalanceDelay = &delay
		}
		if c.Name != "" {
			options.Receivers = map[string]coterie.ShardHandler{c.Name: c.shardHandler}
		}
		return nil, c.group().OwnShards(c.ctx, c.Count, options, c.shardWork)
	},
	"group.shards": func(c *call) (any, error) {
		found, err := c.group().Shards(c.timed())
		return shards(found), err
	},
	"group.owner": func(c *call) (any, error) {
		owner, err := c.group().Owner(c.timed(), c.Key)
		return shardOwner(owner), err
	},
	"group.watch_shards": func(c *call) (any, error) { return stream(c, c.group().WatchShards(c.ctx), shards) },

	"shard.is_held":  func(c *call) (any, error) { return find[*coterie.Shard](c.Handle).IsHeld(), nil },
	"shard.contains": func(c *call) (any, error) { return find[*coterie.Shard](c.Handle).Contains(c.Key), nil },
	"shard.of":       func(c *call) (any, error) { return coterie.ShardOf(c.Key, c.Count), nil },
	"shard.ready": func(c *call) (any, error) {
		find[*coterie.Shard](c.Handle).Ready()
		return nil, nil
	},

	"messages.send_to_owner": func(c *call) (any, error) { return reply(c.messages().SendToOwner(c.timed(), c.Key, c.value())) },
}

func (c *call) shardWork(ctx context.Context, shard *coterie.Shard) error {
	switch answer, err := c.callBack(ctx, ownership(shard)); {
	case answer.Error == nil:
		return err
	case answer.Panics:
		panic(*answer.Error)
	default:
		return errors.New(*answer.Error)
	}
}

func (c *call) shardHandler(ctx context.Context, shard *coterie.Shard, message *coterie.Message) error {
	event := ownership(shard)
	event["key"], event["value"] = message.Key(), string(message.Value())
	answer, err := c.callBack(ctx, event)
	if err != nil {
		return err
	}

	if text, ok := answer.Result.(string); ok {
		return message.Reply(ctx, []byte(text))
	}
	return message.Ack(ctx)
}

func ownership(shard *coterie.Shard) object {
	return object{"index": shard.Index(), "token": shard.Token(), "fence": keep(shard.Fence()), "handle": keep(shard)}
}

func shards(found coterie.Shards) object {
	return object{
		"count": found.Count, "rebalance_delay_ms": found.RebalanceDelay.Milliseconds(), "whole": found.Whole,
		"owners": each(found.Owners, shardOwner),
	}
}

func shardOwner(owner coterie.ShardOwner) object {
	if owner.Member.Metadata == nil {
		owner.Member.Metadata = map[string]string{}
	}
	return object{
		"shard": owner.Shard, "member": owner.Member.ID, "token": owner.Token, "releasing": owner.Releasing,
		"metadata": owner.Member.Metadata,
	}
}
