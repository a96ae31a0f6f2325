//! Authorization runs for every read and write, and must not allocate.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use levada_broker::quorum::{
    AclBinding, BoxFuture, ImageListener, MetadataImage, MetadataQuorum, MetadataRecord, QuorumError,
};
use levada_broker::security::{AclAuthorizer, Authorizer, Operation, Principal, Resource, ResourceType};
use uuid::Uuid;

struct Counting;

thread_local! {
    static MADE: Cell<usize> = const { Cell::new(0) };
}

// SAFETY: every call is passed on to the system allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // The counter may already be destroyed if the thread is exiting.
        let _ = MADE.try_with(|made| made.set(made.get() + 1));
        // SAFETY: the caller upholds the same contract, and the arguments are passed on unchanged.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the same contract, and the arguments are passed on unchanged.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// A quorum whose metadata never changes.
struct Fixed(Arc<MetadataImage>);

impl MetadataQuorum for Fixed {
    fn image(&self) -> Arc<MetadataImage> {
        self.0.clone()
    }

    fn submit(&self, _: i64, _: Vec<MetadataRecord>) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        Box::pin(async { Err(QuorumError::Closed) })
    }

    fn subscribe(&self, _: Arc<dyn ImageListener>) {}

    fn was_removed(&self, _: Uuid) -> bool {
        false
    }
}

#[test]
fn permissions_are_decided_without_allocations() {
    let acl = |name: &str, is_prefix, host: &str, operation: Operation| MetadataRecord::Acl {
        binding: AclBinding {
            resource_type: ResourceType::Topic as i8,
            resource_name: name.to_owned(),
            is_prefix,
            principal: "User:alice".to_owned(),
            host: host.to_owned(),
            operation: operation as i8,
            permission: 3,
        },
    };
    let records = [
        acl("orders", false, "10.0.0.1", Operation::Read),
        acl("ord", true, "*", Operation::Describe),
        acl("*", false, "::1", Operation::Write),
    ];
    let image = Arc::new(MetadataImage::default().apply(&records));
    let authorizer = AclAuthorizer::new(Arc::new(Fixed(image)), BTreeSet::from(["User:admin".to_owned()]), false);
    let alice = Principal::user("alice").at_host("10.0.0.1".parse().unwrap());
    let topic = Resource::topic("orders");
    let before = MADE.get();
    let found = (
        authorizer.allows(&alice, Operation::Read, topic),
        // Only logging a denial allocates.
        authorizer.would_allow(&alice, Operation::Write, topic),
        authorizer.allows_any(&alice, Operation::Read, ResourceType::Topic),
        authorizer.authorized_operations(&alice, topic),
    );
    assert_eq!(MADE.get(), before);
    assert_eq!(found, (true, false, true, 1 << 3 | 1 << 8));
    assert!(!authorizer.allows_any(&alice, Operation::Write, ResourceType::Topic));
}
