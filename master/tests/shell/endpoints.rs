//! Who may subscribe to the endpoint table. `tests/services` covers its contents.

use std::sync::Arc;

use futures_util::stream;
use meros_plugin_api::Plugins;
use meros_plugin_api::authn::{Authenticated, Authenticator, Realm};
use meros_proto::services::endpoints_client::EndpointsClient;
use meros_proto::services::{Filter, WatchRequest};
use tonic::Code;
use tonic::transport::Channel;

use crate::master::TestMaster;

struct OnePassword;

impl Authenticator for OnePassword {
    fn authenticate(&self, _: Realm, authorization: Option<&str>) -> Authenticated {
        match authorization {
            Some("right") => Authenticated::Principal("ops".to_owned()),
            _ => Authenticated::Refused { challenge: "Basic".to_owned() },
        }
    }
}

#[tokio::test]
async fn only_agents_subscribe_without_a_credential_and_never_to_everything() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let plugins = Plugins { authenticator: Arc::new(OnePassword), ..Plugins::default() };
    let master = TestMaster::start_with(work_dir.path(), 0, plugins).await.expect("it starts");
    let channel = Channel::from_shared(format!("http://{}", master.address)).expect("a URI");
    let mut client = EndpointsClient::new(channel.connect().await.expect("it listens"));
    let filter = |agent, all| Some(Filter { agent, all, ..Filter::default() });
    for (filters, credential, expected) in [
        (vec![filter(false, true)], "right", Ok(1)),
        (vec![filter(false, true)], "wrong", Err(Code::Unauthenticated)),
        (vec![filter(true, false)], "wrong", Ok(0)),
        (vec![filter(true, true)], "right", Err(Code::PermissionDenied)),
        (vec![filter(true, false), filter(true, true)], "wrong", Err(Code::Unavailable)),
        (vec![None], "right", Err(Code::InvalidArgument)),
    ] {
        let requests =
            filters.iter().map(|it| WatchRequest { filter: it.clone(), ..WatchRequest::default() });
        let mut request = tonic::Request::new(stream::iter(Vec::from_iter(requests)));
        request.metadata_mut().insert("authorization", credential.parse().expect("ASCII"));
        let last_update = async {
            let (mut updates, mut last) = (client.watch(request).await?.into_inner(), None);
            for _ in &filters {
                last = updates.message().await?;
            }
            Ok::<_, tonic::Status>(last.expect("an update").endpoints.len())
        };
        assert_eq!(last_update.await.map_err(|it| it.code()), expected, "{filters:?}");
    }
    master.stop().await;
}
