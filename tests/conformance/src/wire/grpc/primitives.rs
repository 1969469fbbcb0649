//! Maps and locks over gRPC.

use coterie_proto::v1;
use coterie_proto::v1::locks_client::LocksClient;
use coterie_proto::v1::maps_client::MapsClient;

use super::{Grpc, failure, pump};
use crate::wire::operation_stream::Transport;
use crate::wire::primitives::Primitives;
use crate::wire::response::{CallResult, Events};

impl<const STREAMED: bool> Grpc<STREAMED> {
    fn maps(&self) -> MapsClient<Transport> {
        MapsClient::new(self.channel.clone()).max_decoding_message_size(64 << 20).max_encoding_message_size(256 << 20)
    }

    fn locks(&self) -> LocksClient<Transport> {
        LocksClient::new(self.channel.clone())
    }
}

impl<const STREAMED: bool> Primitives for Grpc<STREAMED> {
    async fn put(&self, request: v1::PutRequest) -> CallResult<v1::PutResponse> {
        let message = v1::PutRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().put(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn entry(&self, request: v1::GetEntryRequest) -> CallResult<v1::GetEntryResponse> {
        let message = v1::GetEntryRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().get(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn remove(&self, request: v1::DeleteEntryRequest) -> CallResult<v1::DeleteEntryResponse> {
        let message = v1::DeleteEntryRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().delete(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn get_fenced(&self, request: v1::GetFencedRequest) -> CallResult<v1::GetEntryResponse> {
        let message = v1::GetFencedRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().get_fenced(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn touch(&self, request: v1::TouchRequest) -> CallResult<v1::TouchResponse> {
        let message = v1::TouchRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().touch(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn add(&self, request: v1::AddRequest) -> CallResult<v1::AddResponse> {
        let message = v1::AddRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().add(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn take_permits(&self, request: v1::TakePermitsRequest) -> CallResult<()> {
        let message = v1::TakePermitsRequest { partition_group: self.partition_group.clone(), ..request };
        self.maps().take_permits(self.unary_request(message)).await.map_err(failure).map(|_| ())
    }

    async fn wait_for_number(&self, request: v1::WaitForNumberRequest) -> CallResult<i64> {
        let message = v1::WaitForNumberRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().wait_for_number(self.unary_request(message)).await.map_err(failure)?.into_inner().value)
    }

    async fn wait_for_members(&self, request: v1::WaitForMembersRequest) -> CallResult<()> {
        let message = v1::WaitForMembersRequest { partition_group: self.partition_group.clone(), ..request };
        self.groups().wait_for_members(self.unary_request(message)).await.map_err(failure).map(|_| ())
    }

    async fn transact(&self, request: v1::TransactRequest) -> CallResult<v1::TransactResponse> {
        let message = v1::TransactRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().transact(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn entries(&self, request: v1::ListEntriesRequest) -> CallResult<v1::ListEntriesResponse> {
        let message = v1::ListEntriesRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.maps().list(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn create_map(&self, map: &str, replication: v1::Replication) -> CallResult<v1::CreateMapResponse> {
        let (map, partition_group, replication) = (map.to_owned(), self.partition_group.clone(), Some(replication));
        let message = v1::CreateMapRequest { map, partition_group, replication };
        Ok(self.maps().create(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn create_lock(&self, lock: &str, replication: v1::Replication) -> CallResult<v1::CreateLockResponse> {
        let (lock, partition_group, replication) = (lock.to_owned(), self.partition_group.clone(), Some(replication));
        let message = v1::CreateLockRequest { lock, partition_group, replication };
        Ok(self.locks().create(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn create_group(&self, group: &str, replication: v1::Replication) -> CallResult<v1::Group> {
        let (group, partition_group, replication) = (group.to_owned(), self.partition_group.clone(), Some(replication));
        let message = v1::CreateGroupRequest { group, partition_group, config: None, replication };
        Ok(self.groups().create(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn drop_map(&self, map: &str) -> CallResult<v1::DropMapResponse> {
        let message =
            v1::DropMapRequest { map: map.to_owned(), partition_group: self.partition_group.clone(), fence: None };
        Ok(self.maps().drop(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn watch_map(&self, request: v1::WatchMapRequest) -> CallResult<Events<v1::MapEvent>> {
        let message = v1::WatchMapRequest { partition_group: self.partition_group.clone(), ..request };
        let stream = self.maps().watch(self.stream_request(message)).await.map_err(failure)?.into_inner();
        Ok(pump(stream, |event| event))
    }

    async fn acquire(&self, request: v1::AcquireRequest) -> CallResult<v1::AcquireResponse> {
        let message = v1::AcquireRequest { partition_group: self.partition_group.clone(), ..request };
        Ok(self.locks().acquire(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn renew_lock(&self, lock: &str, token: u64) -> CallResult<v1::RenewLockResponse> {
        let message = v1::RenewLockRequest {
            lock: lock.to_owned(),
            partition_group: self.partition_group.clone(),
            token,
            share: 0,
        };
        Ok(self.locks().renew(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn release_lock(&self, lock: &str, token: u64) -> CallResult<v1::ReleaseLockResponse> {
        let message = v1::ReleaseLockRequest {
            lock: lock.to_owned(),
            partition_group: self.partition_group.clone(),
            token,
            share: 0,
        };
        Ok(self.locks().release(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn renew_share(&self, lock: &str, share: u64) -> CallResult<v1::RenewLockResponse> {
        let (lock, partition_group) = (lock.to_owned(), self.partition_group.clone());
        let message = v1::RenewLockRequest { lock, partition_group, token: 0, share };
        Ok(self.locks().renew(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn release_share(&self, lock: &str, share: u64) -> CallResult<v1::ReleaseLockResponse> {
        let (lock, partition_group) = (lock.to_owned(), self.partition_group.clone());
        let message = v1::ReleaseLockRequest { lock, partition_group, token: 0, share };
        Ok(self.locks().release(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn lock(&self, lock: &str) -> CallResult<v1::Lock> {
        let (lock, partition_group) = (lock.to_owned(), self.partition_group.clone());
        let message = v1::GetLockRequest { lock, partition_group, ..v1::GetLockRequest::default() };
        Ok(self.locks().get(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }
}
