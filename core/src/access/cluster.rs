//! The authorization rules of the APIs that need one right on the cluster, or none.

use super::rights::{Guarded, Rights, Verdict};
use crate::api::AclOperation::{Alter, AlterConfigs, Describe, DescribeConfigs};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::principal::Principal;

/// Implements `Guarded` for APIs that need one operation on the cluster, and whose responses hide nothing.
macro_rules! on_cluster {
    ($($operation:ident: $($request:ident),*;)*) => {$($(
        impl Guarded for $request {
            type Kept = ();

            fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
                Verdict::whole(rights.require_on_cluster($operation))
            }

            fn filter(_: &mut Self::Response, (): (), _: &Rights) {}
        }
    )*)*};
}

on_cluster! {
    Describe: DescribeAclsRequest, DescribeLogDirsRequest, DescribeQuorumRequest,
        DescribeUserScramCredentialsRequest, ListPartitionReassignmentsRequest;
    Alter: AddRaftVoterRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreateAclsRequest,
        DeleteAclsRequest, ElectLeadersRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest, UpdateFeaturesRequest;
    DescribeConfigs: DescribeClientQuotasRequest, ListConfigResourcesRequest;
    AlterConfigs: AlterClientQuotasRequest;
}

/// Implements `Guarded` for APIs that need no right, each with its reason.
macro_rules! open {
    ($($request:ident: $reason:literal;)*) => {$(
        #[doc = $reason]
        impl Guarded for $request {
            type Kept = ();

            fn check(&mut self, _: &mut Rights) -> Verdict<()> {
                Verdict::Run(())
            }

            fn filter(_: &mut Self::Response, (): (), _: &Rights) {}
        }
    )*};
}

open! {
    SaslHandshakeRequest: "It starts the login that decides who the client is.";
    SaslAuthenticateRequest: "It is that login.";
}

/// Needs no right: every client needs the brokers' addresses, and Metadata returns them too.
impl Guarded for DescribeClusterRequest {
    type Kept = ();

    fn check(&mut self, _: &mut Rights) -> Verdict<()> {
        Verdict::Run(())
    }

    fn filter(response: &mut DescribeClusterResponse, (): (), rights: &Rights) {
        rights.restrict(
            &mut response.operations,
            AclResourceType::Cluster,
            CLUSTER_RESOURCE,
        );
    }
}

impl Guarded for AlterUserScramCredentialsRequest {
    type Kept = ();

    fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
        if self.bootstrap == 0 || rights.identity().principal == Principal::BROKER {
            Verdict::whole(rights.require_on_cluster(Alter))
        } else {
            Verdict::Refuse(ErrorCode::ClusterAuthorizationFailed)
        }
    }

    fn filter(_: &mut AlterUserScramCredentialsResponse, (): (), _: &Rights) {}
}
