//! Keeps a load balancer for each Service of type LoadBalancer.
//!
//! Three rules prevent leaks:
//!
//! 1. The [claim] and the finalizer are stored before the first call of the cloud.
//! 2. They are removed only after the provider has confirmed the deletion.
//! 3. A sweep deletes load balancers whose Service is gone. The cloud knows no fence, so a replaced leader's request
//!    can create one after the next leader has let the Service go. A user can remove the finalizer, too.
//!
//! Each decision rests on a read from the API server, never on the cache.

pub(crate) mod claim;

use self::claim::Claim;
use crate::controller::{Cloud, Controller, Reconciler, retry};
use crate::node::addresses;
use crate::provider::{self, LoadBalancers, Owner};
use client::cloud_provider::provider_id;
use controllers::Error;
use controllers::framework::{Action, Context, Ctx, Key, Watch, node_name, taints};
use k8s_openapi::api::core::v1::{LoadBalancerStatus, Node, NodeAddress, Service};
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::{sync::Arc, time::Duration};

const FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";
const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const AUTOSCALER_TAINT: &str = "ToBeDeletedByClusterAutoscaler";
const SWEEP_INTERVAL: Duration = Duration::from_secs(120);
/// Upstream's `maxRetryDelay`.
pub(crate) const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

pub(crate) const DEF: Controller = Controller {
    names: ["service-lb-controller", "service"],
    component: "service-controller",
    watch,
    start: |cloud| {
        cloud.provider.load_balancers()?;
        let state = Arc::new(Mutex::default());
        Some(Reconciler {
            queue: cloud.services.clone(),
            workers: cloud.config.concurrent_service_syncs,
            reconcile: Arc::new(move |ctx, key| {
                Box::pin(reconcile(cloud.clone(), state.clone(), ctx, key))
            }),
        })
    },
};

/// Key that queues all Services. The key of a Service has a namespace.
pub(crate) fn all() -> Key {
    Key::new("", "all")
}

fn sweep() -> Key {
    Key::new("", "sweep")
}

fn watch(watch: &mut Watch<'_>) {
    fn target(node: &Node) -> Option<(Option<&str>, &[NodeAddress])> {
        is_target(node).then(|| (provider_id(node), addresses(node)))
    }
    watch.at_start(sweep());
    watch.changes::<Node>(|_, old, new| {
        (old.and_then(target) != new.and_then(target)).then(all).into_iter().collect()
    });
    watch.changes::<Service>(|_, old, new| match (old, new) {
        (Some(old), None) if is_relevant(old) => vec![Key::of(old), sweep()],
        (old, Some(new)) if is_relevant(new) && old.is_none_or(|old| needs_sync(old, new)) => {
            vec![Key::of(new)]
        }
        _ => Vec::new(),
    });
}

/// Upstream's `stableNodeSetPredicates`.
pub(crate) fn is_target(node: &Node) -> bool {
    let excluded = node.metadata.labels.as_ref().and_then(|labels| labels.get(EXCLUDE_LABEL));
    node.metadata.deletion_timestamp.is_none()
        && excluded.is_none_or(|value| {
            ["0", "f", "F", "false", "False", "FALSE"].contains(&value.as_str())
        })
        && taints(node).iter().all(|taint| taint.key != AUTOSCALER_TAINT)
}

fn has_type(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer"))
}

fn is_relevant(service: &Service) -> bool {
    has_type(service) || claim::condition(service).is_some()
}

fn has_finalizer(service: &Service) -> bool {
    service.metadata.finalizers.iter().flatten().any(|one| one == FINALIZER)
}

fn has_same_settings(old: &Service, new: &Service) -> bool {
    old.metadata.uid == new.metadata.uid
        && old.spec == new.spec
        && old.metadata.annotations == new.metadata.annotations
}

/// A changed status of a claimed Service is no reason: two controllers would overwrite each other without end.
fn needs_sync(old: &Service, new: &Service) -> bool {
    !has_same_settings(old, new)
        || old.metadata.deletion_timestamp != new.metadata.deletion_timestamp
        || (has_finalizer(old) && !has_finalizer(new))
        || (old.status != new.status && claim::condition(new).is_none())
}

fn is_orphan(owner: &Owner, service: Option<&Service>) -> bool {
    service.is_none_or(|service| Owner::of(service) != *owner || !is_relevant(service))
}

#[derive(Default)]
struct State {
    /// Findings of the sweep. They are deleted under their Service's key, so that calls for it never overlap.
    orphans: HashMap<Key, BTreeSet<Owner>>,
    /// Each Service as last ensured, with a hash of the nodes' names; selects the events.
    ensured: HashMap<Key, (Service, u64)>,
}

async fn reconcile(
    cloud: Arc<Cloud>,
    state: Arc<Mutex<State>>,
    ctx: Arc<Ctx>,
    key: Key,
) -> Result<Action, Error> {
    let Some(balancers) = cloud.provider.load_balancers() else { return Ok(Action::AwaitChange) };
    let pass = Pass { cloud: &cloud, balancers, state: &state, ctx: &ctx, key: &key };
    if key == all() {
        for service in ctx.cache::<Service>().list().iter().filter(|one| pass.is_wanted(one)) {
            cloud.services.add(Key::of(&**service));
        }
        return Ok(Action::AwaitChange);
    }
    if key == sweep() { pass.find_orphans().await } else { Box::pin(pass.sync()).await }
}

/// One reconciliation.
struct Pass<'a> {
    cloud: &'a Cloud,
    balancers: &'a dyn LoadBalancers,
    state: &'a Mutex<State>,
    ctx: &'a Ctx,
    key: &'a Key,
}

fn class(service: &Service) -> Option<&str> {
    service.spec.as_ref()?.load_balancer_class.as_deref()
}

impl Pass<'_> {
    fn is_wanted(&self, service: &Service) -> bool {
        has_type(service)
            && service.metadata.deletion_timestamp.is_none()
            && class(service).is_none_or(|class| Some(class) == self.balancers.class())
            && self.balancers.serves(service)
    }

    async fn find_orphans(&self) -> Result<Action, Error> {
        let owners = match self.balancers.list().await {
            Ok(owners) => owners,
            Err(error) => return retry(error),
        };
        for owner in owners {
            let key = Key::new(&owner.namespace, &owner.name);
            if is_orphan(
                &owner,
                self.ctx.cache::<Service>().get(&key.namespace, &key.name).as_deref(),
            ) {
                self.state.lock().orphans.entry(key.clone()).or_default().insert(owner);
                self.cloud.services.add(key);
            }
        }
        Ok(Action::RequeueAfter(SWEEP_INTERVAL))
    }

    async fn sync(&self) -> Result<Action, Error> {
        // Taken before the read, which is then newer than the list. After a failure the next sweep finds them again.
        let orphans = self.state.lock().orphans.remove(self.key).unwrap_or_default();
        let service = self.ctx.client.find::<Service>(&self.key.namespace, &self.key.name).await;
        let service = service.context("get the Service")?;
        for owner in &orphans {
            if is_orphan(owner, service.as_ref()) {
                match self.balancers.delete(owner).await {
                    Ok(()) => {
                        tracing::info!(uid = owner.uid, "load balancer without a Service deleted")
                    }
                    Err(error) => {
                        tracing::warn!(uid = owner.uid, %error, "load balancer without a Service not deleted")
                    }
                }
            }
        }
        let Some(service) = service else {
            self.state.lock().ensured.remove(self.key);
            return Ok(Action::AwaitChange);
        };
        let claim = claim::of(&service, self.cloud.config.provider.name);
        let is_external = self.cloud.has_external_manager && class(&service).is_none();
        match (self.is_wanted(&service), claim) {
            (false, Claim::Own | Claim::Overwritten) => {
                self.delete(service, claim, is_external).await
            }
            (true, Claim::Free | Claim::Own) if !is_external => self.ensure(service, claim).await,
            (true, _) if !is_external => {
                let note = "Another controller or provider serves this Service; to hand it over, clear its status";
                self.ctx.normal(&service, "LoadBalancerImplementedElsewhere", note);
                Ok(Action::AwaitChange)
            }
            _ => Ok(Action::AwaitChange),
        }
    }

    async fn ensure(&self, mut service: Service, claim: Claim) -> Result<Action, Error> {
        let ctx = self.ctx;
        if claim == Claim::Free {
            service = self.publish(service, LoadBalancerStatus::default()).await?;
        }
        if !has_finalizer(&service) {
            service.metadata.finalizers.get_or_insert_default().push(FINALIZER.into());
            service = ctx.update(self.key, &service).await?;
        }
        let (nodes, hash) = targets(ctx);
        let last = self.state.lock().ensured.remove(self.key);
        let last_hash =
            last.filter(|(old, _)| has_same_settings(old, &service)).map(|(_, hash)| hash);
        if last_hash.is_none() {
            ctx.normal(&service, "EnsuringLoadBalancer", "Ensuring load balancer");
        }
        if nodes.is_empty() {
            ctx.warning(
                &service,
                "UnAvailableLoadBalancer",
                "There are no available nodes for LoadBalancer",
            );
        }
        let service = match self.balancers.ensure(&service, &nodes).await {
            Ok(status) => self.publish(service, status).await?,
            Err(error) => return self.failed(&service, "ensure", error),
        };
        match last_hash {
            None => ctx.normal(&service, "EnsuredLoadBalancer", "Ensured load balancer"),
            Some(last) if last == hash => {}
            Some(_) => {
                ctx.normal(&service, "UpdatedLoadBalancer", "Updated load balancer with new hosts")
            }
        }
        self.state.lock().ensured.insert(self.key.clone(), (service, hash));
        Ok(Action::AwaitChange)
    }

    /// Deletes the provider's load balancer. With `is_external`, another manager may rely on the finalizer.
    async fn delete(
        &self,
        mut service: Service,
        claim: Claim,
        is_external: bool,
    ) -> Result<Action, Error> {
        let ctx = self.ctx;
        self.state.lock().ensured.remove(self.key);
        ctx.normal(&service, "DeletingLoadBalancer", "Deleting load balancer");
        if let Err(error) = self.balancers.delete(&Owner::of(&service)).await {
            return self.failed(&service, "delete", error);
        }
        if claim == Claim::Own {
            service = self.publish(service, LoadBalancerStatus::default()).await?;
        }
        if has_finalizer(&service) && !is_external {
            service.metadata.finalizers.get_or_insert_default().retain(|one| one != FINALIZER);
            service = ctx.client.update(&service).await.context("remove the finalizer")?;
        }
        ctx.normal(&service, "DeletedLoadBalancer", "Deleted load balancer");
        // The claim stays as long as the finalizer, which otherwise no later run would remove.
        if !has_finalizer(&service) {
            let released = ctx.client.update_status(&claim::without(&service)).await;
            released.ignore_not_found("update the status")?;
        }
        Ok(Action::AwaitChange)
    }

    /// Writes the claim and the status if they have changed.
    async fn publish(
        &self,
        service: Service,
        status: LoadBalancerStatus,
    ) -> Result<Service, Error> {
        let wanted = claim::with(&service, self.cloud.config.provider.name, status, self.ctx.now());
        if wanted == service {
            Ok(service)
        } else {
            self.ctx.update_status(self.key, &wanted).await
        }
    }

    fn failed(
        &self,
        service: &Service,
        verb: &str,
        error: provider::Error,
    ) -> Result<Action, Error> {
        let note = format!("Error syncing load balancer: failed to {verb} load balancer: {error}");
        self.ctx.warning(service, "SyncLoadBalancerFailed", &note);
        retry(error)
    }
}

/// The nodes behind load balancers, sorted, and a hash of their names.
fn targets(ctx: &Ctx) -> (Vec<Arc<Node>>, u64) {
    let mut nodes = ctx.cache::<Node>().list();
    nodes.retain(|node| is_target(node));
    nodes.sort_by(|one, other| node_name(one).cmp(node_name(other)));
    let mut hasher = DefaultHasher::new();
    nodes.iter().for_each(|node| node_name(node).hash(&mut hasher));
    (nodes, hasher.finish())
}
