// SPDX-License-Identifier: Apache-2.0
package shim;

import java.io.IOException;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.CreateAclsResponse;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** Tests set up their ACLs by calling a broker's authorizer. This one sends the calls to a node, and makes no decisions. */
final class RemoteAuthorizer {
    @SuppressWarnings("unchecked")
    static Option<Plugin<Authorizer>> plugin(Cluster cluster) {
        if (cluster.anyNode().setting("authorizer.class.name").isEmpty()) {
            return Option.empty();
        }
        Object authorizer = Proxy.newProxyInstance(Authorizer.class.getClassLoader(), new Class<?>[] {Authorizer.class},
            (proxy, method, arguments) -> switch (method.getName()) {
                case "acls" -> describe(cluster.anyNode(), (AclBindingFilter) arguments[0]);
                case "createAcls" -> create(cluster.anyNode(), (List<AclBinding>) arguments[1]);
                case "deleteAcls" -> delete(cluster.anyNode(), (List<AclBindingFilter>) arguments[1]);
                default -> throw new LooksInside("Authorizer." + method.getName());
            });
        return Option.apply(Plugin.wrapInstance((Authorizer) authorizer, (Metrics) null, "authorizer.class.name"));
    }

    private static List<AclBinding> describe(Node node, AclBindingFilter filter) throws IOException {
        DescribeAclsResponse response = node.call(new DescribeAclsRequest.Builder(filter).build());
        response.error().error().maybeThrow();
        return DescribeAclsResponse.aclBindings(response.acls());
    }

    static List<CompletableFuture<AclCreateResult>> create(Node node, List<AclBinding> acls) throws IOException {
        var request = new CreateAclsRequestData().setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList());
        CreateAclsResponse response = node.call(new CreateAclsRequest.Builder(request).build());
        response.results().forEach(result -> Errors.forCode(result.errorCode()).maybeThrow());
        return acls.stream().map(acl -> CompletableFuture.completedFuture(AclCreateResult.SUCCESS)).toList();
    }

    private static List<CompletableFuture<AclDeleteResult>> delete(Node node, List<AclBindingFilter> filters) throws IOException {
        var request = new DeleteAclsRequestData().setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
        DeleteAclsResponse response = node.call(new DeleteAclsRequest.Builder(request).build());
        response.filterResults().forEach(result -> Errors.forCode(result.errorCode()).maybeThrow());
        return response.filterResults().stream().map(result -> {
            var deleted = result.matchingAcls().stream().map(DeleteAclsResponse::aclBinding);
            return CompletableFuture.completedFuture(new AclDeleteResult(deleted.map(AclDeleteResult.AclBindingDeleteResult::new).toList()));
        }).toList();
    }
}
