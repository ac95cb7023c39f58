//! Data directories with transactions, opened by today's broker.
//!
//! librdkafka wrote four transactions, each with one record and an offset of the group `readers`:
//! committed, aborted, committed, and still open. A plain record follows. One directory was left by
//! `kill -9`, so its state is in events. The other is the same after a start and an orderly stop.

use highwater_client::StartOffset;
use highwater_proto::v1;
use highwater_proto::v1::transactions_service_client::TransactionsServiceClient;

use super::data::{started, unpacked};

#[tokio::test]
async fn a_directory_with_transactions_opens_whole() {
    for name in ["transactions-killed", "transactions-stopped"] {
        let data = unpacked(name);
        let (broker, client) = started(&data).await;
        let committed = client.admin().committed_offsets("readers").await.unwrap();
        assert_eq!(
            committed
                .iter()
                .map(|(at, offset)| (at.partition, offset.0))
                .collect::<Vec<_>>(),
            [(0, 2)]
        );

        // Its timeout may have aborted the open transaction already.
        let owner = Some(v1::transaction_owner::Owner::TransactionalId(
            "writer".to_owned(),
        ));
        let request = v1::AbortTransactionRequest {
            owner: Some(v1::TransactionOwner { owner }),
            producer: None,
        };
        let address = format!("http://{}", broker.address());
        let endpoint = tonic::transport::Endpoint::from_shared(address).unwrap();
        TransactionsServiceClient::new(endpoint.connect().await.unwrap())
            .abort_transaction(request)
            .await
            .unwrap();

        let consumer = client.consumer().assign("ledger", 0, StartOffset::Earliest);
        let mut consumer = consumer.build().await.unwrap();
        for (offset, value) in [(0, "first"), (3, "second"), (5, "plain")] {
            let record = consumer.recv().await.unwrap();
            assert_eq!((record.offset, record.value), (offset, Some(value.into())));
        }
        drop((consumer, client));
        broker.shutdown().await;
    }
}
